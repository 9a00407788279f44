// Command controllers runs the parts of cert-manager and of kube-router that the soak cases need.
// Their own programs would add the clients of many clouds, and BGP, to the build.
package main

import (
	"context"
	"log"
	"os"
)

func main() {
	ctx, kubeconfig := context.Background(), os.Getenv("KUBECONFIG")
	switch arguments := os.Args[1:]; {
	case kubeconfig == "":
		log.Fatal("KUBECONFIG is not set; start this program with hack/devcluster/add")
	case len(arguments) == 1 && arguments[0] == "certificates":
		log.Fatal(issueCertificates(ctx, kubeconfig))
	case len(arguments) == 2 && arguments[0] == "policies":
		log.Fatal(enforcePolicies(ctx, kubeconfig, arguments[1]))
	default:
		log.Fatal("usage: controllers certificates | controllers policies SERVICE_NETWORK")
	}
}
