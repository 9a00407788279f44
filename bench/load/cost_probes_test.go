package main

import (
	"os"
	"regexp"
	"testing"
)

func TestEveryMethodOfTheClientPortHasAProbe(t *testing.T) {
	table, err := os.ReadFile("../../node/api/src/methods.rs")
	if err != nil {
		t.Fatal(err)
	}
	probed := map[string]bool{}
	for _, cycle := range new(prober).cycles() {
		for _, probe := range cycle.probes {
			probed[probe.method] = true
		}
	}
	for _, row := range regexp.MustCompile(`row\(\s*\w+,\s*"([^"]+)"`).FindAllStringSubmatch(string(table), -1) {
		if !probed[row[1]] {
			t.Errorf("%s has no probe; add one to cost_probes.go", row[1])
		}
		delete(probed, row[1])
	}
	for method := range probed {
		t.Errorf("%s has a probe, but no row in methods.rs", method)
	}
}
