// Command health reads RaftClusters as JSON from standard input, and prints three verdicts for each:
// that of kstatus, which Helm and Flux use, and those of the checks for Flux and for Argo CD
// in the guide that its argument names.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"regexp"

	"cel.dev/cel-go/cel"
	"github.com/fluxcd/cli-utils/pkg/kstatus/status"
	lua "github.com/yuin/gopher-lua"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"
)

// guide holds the parts of Argo CD's ConfigMap and of Flux's Kustomization that the guide shows.
type guide struct {
	Data map[string]string
	Spec struct{ HealthCheckExprs []map[string]string }
}

func main() {
	var checks guide
	blocks := regexp.MustCompile("(?s)```yaml\n(.*?)```")
	for _, block := range blocks.FindAllSubmatch(must(os.ReadFile(os.Args[1])), -1) {
		check(yaml.Unmarshal(block[1], &checks))
	}
	for input := json.NewDecoder(os.Stdin); input.More(); {
		cluster := &unstructured.Unstructured{}
		check(input.Decode(cluster))
		fmt.Println(
			must(status.Compute(cluster)).Status,
			flux(checks.Spec.HealthCheckExprs[0], cluster),
			argo(checks.Data["resource.customizations.health.raftery.dev_RaftCluster"], cluster),
		)
	}
}

// flux evaluates in the order of Flux's RFC 0009. Flux's own evaluator would compile all of client-go.
func flux(expressions map[string]string, cluster *unstructured.Unstructured) status.Status {
	env := must(cel.NewEnv(cel.OptionalTypes()))
	holds := func(name string) bool {
		parsed, issues := env.Parse(expressions[name])
		check(issues.Err())
		value, _, err := must(env.Program(parsed)).Eval(cluster.Object)
		check(err)
		return value.Value().(bool)
	}
	observed, found, err := unstructured.NestedInt64(cluster.Object, "status", "observedGeneration")
	check(err)
	switch {
	case found && observed != cluster.GetGeneration(), holds("inProgress"):
		return status.InProgressStatus
	case holds("failed"):
		return status.FailedStatus
	case holds("current"):
		return status.CurrentStatus
	}
	return status.InProgressStatus
}

func argo(script string, cluster *unstructured.Unstructured) string {
	state := lua.NewState(lua.Options{SkipOpenLibs: true})
	defer state.Close()
	lua.OpenBase(state)
	state.SetGlobal("obj", luaValue(state, cluster.Object))
	check(state.DoString(script))
	return state.GetField(state.Get(-1), "status").String()
}

func luaValue(state *lua.LState, value any) lua.LValue {
	table := state.NewTable()
	switch value := value.(type) {
	case string:
		return lua.LString(value)
	case bool:
		return lua.LBool(value)
	case int64:
		return lua.LNumber(value)
	case []any:
		for _, item := range value {
			table.Append(luaValue(state, item))
		}
	case map[string]any:
		for key, field := range value {
			table.RawSetString(key, luaValue(state, field))
		}
	default:
		return lua.LNil
	}
	return table
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
