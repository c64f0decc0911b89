package bench

import (
	"encoding/json"
	"flag"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

var coldWindow = flag.Duration("window", 15*time.Minute, "how long BenchmarkColdStore counts bytes")

// The settings of the cold store's edge, and what they promise.
const (
	coldStreams = "sidecar.streams=[{name: readings, topics: [readings], ordering_key: body.device, on_change: {fields: [celsius=0.5, compressor]}}]"
	coldLinger  = "sidecar.upstreams.core.linger=1m"

	thresholdTenths = 5 // of a degree
	heartbeat       = 15 * time.Minute
)

// coldWarmUp is the time in which topics are created and connections opened. It ends between two lingers.
const coldWarmUp = 150 * time.Second

// coldRoundTrip is that of a mobile link. Without one, requests that wait for a response would still share packets.
const coldRoundTrip = 60 * time.Millisecond

var coldTopics = []string{"readings", "doors", "sales", "logs"}

// megabytesAMonth extrapolates bytes to 30 days.
func megabytesAMonth(bytes float64, during time.Duration) float64 {
	return bytes / during.Hours() * 24 * 30 / 1e6
}

// A freezerReading is the body of a message in the topic readings.
type freezerReading struct {
	Device     string  `json:"device"`
	Time       int64   `json:"ts"` // Unix seconds
	Celsius    float64 `json:"celsius"`
	Humidity   int     `json:"humidity"`
	Compressor string  `json:"compressor"`
	Setpoint   int     `json:"setpoint"`
}

// standsFor reports whether a later reading of the same freezer may stay local once r has been forwarded.
func (r freezerReading) standsFor(later freezerReading) bool {
	return r.Compressor == later.Compressor &&
		math.Abs(math.Round(10*r.Celsius)-math.Round(10*later.Celsius)) < thresholdTenths &&
		time.Duration(later.Time-r.Time)*time.Second < heartbeat
}

// A freezer has a thermostat that switches a degree above and below its setpoint, and defrosts for 20 minutes in every six hours.
type freezer struct {
	name      string
	air       float64 // °C
	cooling   bool
	phase     int // seconds of the defrost cycle that had passed at the start
	openUntil int // the second in which its door closes
}

// read advances the freezer by a second. Its sensor has a noise of 0.05 °C, and a resolution of 0.1 °C.
func (f *freezer) read(rng *rand.Rand, second int) freezerReading {
	const setpoint = -18
	defrosting := (second+f.phase)%(6*3600) < 20*60
	f.cooling = !defrosting && (f.air > setpoint+1 || f.cooling && f.air > setpoint-1)
	switch {
	case defrosting:
		f.air += 0.5 / 60
	case f.cooling: // faster while it is too warm
		f.air -= (0.17 + 0.1*max(f.air-setpoint-1, 0)) / 60
	default:
		f.air += 0.13 / 60
	}
	if second < f.openUntil {
		f.air += 1.0 / 60
	}
	r := freezerReading{
		Device: f.name, Time: coldEpoch + int64(second), Celsius: math.Round(10*(f.air+0.05*rng.NormFloat64())) / 10,
		Humidity: 60 + rng.IntN(3), Compressor: "off", Setpoint: setpoint,
	}
	if f.cooling {
		r.Compressor = "on"
	}
	return r
}

// coldEpoch is the time that the bodies of the first second state.
const coldEpoch = 1790000000

// A coldMessage is a message of the cold store.
type coldMessage struct {
	at          time.Duration // since the start
	topic, body string
	unchanged   bool // a reading that a device with the edge's rule would not send
}

// coldStore yields the messages of a site for a time, always the same: a reading of ten freezers each second,
// a door event each minute, a sale every 30 s and a log line every 20 s.
func coldStore(length time.Duration) iter.Seq[coldMessage] {
	return func(yield func(coldMessage) bool) {
		rng := rand.New(rand.NewPCG(1, 1))
		freezers := make([]freezer, 10)
		for i := range freezers {
			freezers[i] = freezer{name: fmt.Sprint("freezer-", i), air: -19 + 2*rng.Float64(), cooling: i%2 == 0, phase: i * 36 * 60}
		}
		sent := make([]freezerReading, len(freezers))
		for second := range int(length.Seconds()) {
			var messages []coldMessage
			for i := range freezers {
				r := freezers[i].read(rng, second)
				body, _ := json.Marshal(r) // numbers and strings cannot fail
				unchanged := sent[i].standsFor(r)
				if !unchanged {
					sent[i] = r
				}
				messages = append(messages, coldMessage{topic: "readings", body: string(body), unchanged: unchanged})
			}
			for i, m := range slices.Concat(messages, shopEvents(rng, second, freezers)) {
				m.at = time.Duration(second)*time.Second + time.Duration(i)*70*time.Millisecond
				if !yield(m) {
					return
				}
			}
		}
	}
}

// shopEvents returns the messages of a second that are not readings. A door event also opens that freezer's door.
func shopEvents(rng *rand.Rand, second int, freezers []freezer) (events []coldMessage) {
	add := func(topic, format string, values ...any) {
		events = append(events, coldMessage{topic: topic, body: fmt.Sprintf(format, values...)})
	}
	now := coldEpoch + int64(second)
	if second%60 == 7 {
		f := &freezers[rng.IntN(len(freezers))]
		f.openUntil = second + 3 + rng.IntN(10)
		add("doors", `{"device":%q,"ts":%d,"event":"opened","seconds":%d}`, f.name, now, f.openUntil-second)
	}
	if second%30 == 13 {
		add("sales", `{"till":%d,"ts":%d,"receipt":%d,"sku":"40%011d","quantity":%d,"cents":%d}`,
			1+rng.IntN(2), now, 100000+second/30, 7919*rng.IntN(500), 1+rng.IntN(3), 99+50*rng.IntN(40))
	}
	if second%20 == 18 {
		add("logs", "%s INFO controller: polled %d devices in %d ms, %d retries",
			time.Unix(now, 0).UTC().Format(time.RFC3339), len(freezers), 20+rng.IntN(200), rng.IntN(3))
	}
	return events
}
