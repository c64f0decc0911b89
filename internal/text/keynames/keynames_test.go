package keynames

import "testing"

func TestEverySpellingHasOneCurrentAndOneOriginalForm(t *testing.T) {
	for _, spellings := range [][]string{ // from the original to the current one
		{"sidecar.lanes", "sidecar.routes"},
		{"sidecar.lanes[0].set", "sidecar.routes[0].set"},
		{"sidecar.doors.mqtt.routes[1]", "sidecar.doors.mqtt.topic_map[1]", "sidecar.inputs.mqtt.routes[1]", "sidecar.inputs.mqtt.topic_map[1]"},
		{"sidecar.upstreams.lanes.url"}, {"sidecar.downlinks.routes"}, {"sidecar.doorstep"}, {""},
	} {
		for _, key := range spellings {
			if Original(key) != spellings[0] || Current(key) != spellings[len(spellings)-1] {
				t.Errorf("%s: original %s, current %s", key, Original(key), Current(key))
			}
		}
	}
}
