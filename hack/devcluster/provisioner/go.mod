module raftery.dev/hack/provisioner

go 1.26.0
