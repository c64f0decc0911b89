//go:build interop

package destinations

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/test/harness"
)

func (r *recipe) startMosquitto(address string) *server {
	// Started by root, mosquitto would change to a user that cannot write the test's directory.
	local := fmt.Sprintf("listener %s 127.0.0.1\nallow_anonymous true\nuser root\n", port(address))
	return startServer(r.t, listens(address), "mosquitto", "-c", r.write("mosquitto.conf", r.block("mosquitto.conf")+local))
}

// The subscriber is away until the end, so mosquitto must keep its session across the restart, and more than its default of
// 1,000 messages. The subscriber's speed does not matter.
func TestMQTT(t *testing.T) {
	t.Parallel()
	address := harness.FreeAddr(t)
	r := newRecipe(t, "mqtts://mqtt.example.com:8883", "mqtt://"+address, "127.0.0.1:1883", harness.FreeAddr(t))
	central := r.startMosquitto(address)
	at := " -h 127.0.0.1 -p " + port(address)
	subscribe := strings.ReplaceAll(r.inline("mosquitto_sub -q"), "'", "") + at // no shell removes the quotes
	run(t, strings.Fields(subscribe+" -E")...)

	e := r.startEdge("bridge.yaml")
	count := e.outage(central, 600, e.producer("readings", strconv.Itoa))

	// A duplicate would push this last message beyond those that the subscriber reads.
	run(t, strings.Fields(fmt.Sprintf("mosquitto_pub %s -q 1 -t plants/end -m %d", at, count))...)
	received := run(t, strings.Fields(fmt.Sprintf("%s -C %d", subscribe, count+1))...)
	awaitReadings(t, count+1, func() []string { return strings.Fields(received) })
}
