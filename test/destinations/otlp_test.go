//go:build interop

package destinations

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/test/harness"
)

func TestOTLP(t *testing.T) {
	t.Parallel()
	address := harness.FreeAddr(t)
	r := newRecipe(t, "https://collector.example.com:4318", "http://"+address)
	received := r.write("received", "")
	central := startServer(t, listens(address), python, "python/otlp_receive.py", port(address), secret, received)
	env := strings.Fields("env " + r.block("otlp.env"))
	count := r.startEdge("to-otlp.yaml").outage(central, 300, func(from, to int) {
		// The SDK only logs a response that it does not accept.
		log := run(t, slices.Concat(env, []string{python, "python/otlp_send.py", strconv.Itoa(from), strconv.Itoa(to)})...)
		if log != "" {
			t.Fatalf("the SDK has logged:\n%s", log)
		}
	})
	awaitReadings(t, count, func() []string { return strings.Fields(readFile(t, received)) })
}
