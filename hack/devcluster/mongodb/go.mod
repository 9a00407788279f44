module raftery.dev/hack/mongodb

go 1.27.0
