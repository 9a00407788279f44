module raftery.dev/hack/provisioner

go 1.27.0
