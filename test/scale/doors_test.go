//go:build system && scale

package scale

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/sockets/socketstest"
	"github.com/sluicemq/sluice/test/harness"
)

// TestScaleDoors limits the system calls per message at the doors (inputs) of a sidecar whose upstream is away. It also
// reports their rates beside that of a broker with the same store. The inputs take turns for some rounds, each
// with a new process, and the figures are those of the round with the median rate.
func TestScaleDoors(t *testing.T) {
	count, rounds := setting(t, "SCALE_DOOR_MESSAGES", 400_000), setting(t, "SCALE_DOOR_ROUNDS", 3)
	ways := []string{"broker", "RocketMQ over TCP", "RocketMQ over unix", "HTTP over TCP", "HTTP over unix"}
	for _, flush := range []string{"sync", "async"} {
		spent := map[string][]work{}
		for range rounds {
			for _, way := range ways {
				if !t.Run(flush+" "+way, func(t *testing.T) { spent[way] = append(spent[way], measureDoor(t, way, flush, count)) }) {
					return
				}
			}
		}
		broker := medianRound(spent["broker"])
		for _, way := range ways {
			w, what, aim := medianRound(spent[way]), way+", 1 KiB, flush: "+flush, ""
			switch {
			case strings.HasPrefix(way, "RocketMQ"):
				aim = speedAim("≥ 80 %", w.rate() >= .8*broker.rate())
			case strings.HasPrefix(way, "HTTP"):
				aim = speedAim("≥ 60 k msg/s", w.rate() >= 60e3)
			}
			note(t, what, aim, "%.0f k msg/s, %.0f %% of the broker's", w.rate()/1e3, 100*w.rate()/broker.rate())
			wantFewCalls(t, what, w)
		}
	}
}

func medianRound(rounds []work) work {
	slices.SortFunc(rounds, func(a, b work) int { return cmp.Compare(a.wall, b.wall) })
	return rounds[(len(rounds)-1)/2]
}

const doorConnections, doorBatch = 4, 200

func measureDoor(t *testing.T, way, flush string, count int64) work {
	address, pid := openDoor(t, way, "flush: "+flush+", store: {segment: 64MiB}")
	send := func(count int64) (err error) {
		if strings.HasPrefix(way, "HTTP") {
			return postBatches(address, count)
		}
		_, err = flow{addr: address, request: sends("doors", 4, 1024), connections: doorConnections, burst: doorBatch, count: count}.run(t.Context())
		return err
	}
	first := send(doorBatch) // makes the topic
	end := startWork(t, pid, count)
	if err := errors.Join(first, send(count)); err != nil {
		t.Fatal(err)
	}
	return end()
}

func openDoor(t *testing.T, way, settings string) (address string, pid int) {
	if way == "broker" {
		s := harness.NewServer(t, t.TempDir(), settings)
		s.Start()
		return s.Broker, s.Child.PID()
	}
	dir := socketstest.Dir(t)
	t.Setenv("SLUICE_SIDECAR_INPUTS_ROCKETMQ_UNIX_PATH", dir+"/r")
	t.Setenv("SLUICE_SIDECAR_INPUTS_HTTP_UNIX_PATH", dir+"/h")
	e := harness.NewEdge(t, t.TempDir(), harness.FreeAddr(t), settings, "")
	e.Start()
	return map[string]string{
		"RocketMQ over TCP": e.RocketMQ, "RocketMQ over unix": "unix:" + dir + "/r", "HTTP over TCP": e.HTTP, "HTTP over unix": "unix:" + dir + "/h",
	}[way], e.Child.PID()
}

func postBatches(address string, count int64) error {
	line := []byte(`{"body":"` + strings.Repeat("0123456789abcdef", 64) + "\"}\n")
	batch := bytes.Repeat(line, doorBatch)
	c := &http.Client{Transport: &http.Transport{
		MaxIdleConnsPerHost: doorConnections,
		DialContext:         func(ctx context.Context, _, _ string) (net.Conn, error) { return sockets.Dial(ctx, address) },
	}}
	defer c.CloseIdleConnections()
	var group errgroup.Group
	group.SetLimit(doorConnections)
	for ; count > 0; count -= doorBatch {
		body := bytes.NewReader(batch[:len(line)*int(min(count, doorBatch))])
		group.Go(func() error {
			resp, err := c.Post("http://sidecar/v1/topics/doors/messages", "application/x-ndjson", body)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if _, err = io.Copy(io.Discard, resp.Body); resp.StatusCode != http.StatusOK {
				return errors.New(resp.Status)
			}
			return err
		})
	}
	return group.Wait()
}
