module raftery.dev/hack/cycles

go 1.27.0
