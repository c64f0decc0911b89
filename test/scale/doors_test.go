//go:build system && scale

package scale

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/sockets/socketstest"
	"github.com/sluicemq/sluice/test/harness"
)

// TestScaleDoors holds the doors of a sidecar, whose upstream is away, against a broker with the
// same store. Each figure is the median of rounds that take turns, each with a new process.
func TestScaleDoors(t *testing.T) {
	count, rounds := setting(t, "SCALE_DOOR_MESSAGES", 400_000), setting(t, "SCALE_DOOR_ROUNDS", 3)
	ways := []string{"broker", "RocketMQ over TCP", "RocketMQ over unix", "HTTP over TCP", "HTTP over unix"}
	for _, flush := range []string{"sync", "async"} {
		took := map[string][]time.Duration{}
		for range rounds {
			for _, way := range ways {
				if !t.Run(flush+" "+way, func(t *testing.T) { took[way] = append(took[way], timeDoor(t, way, flush, count)) }) {
					return
				}
			}
		}
		rate := func(way string) float64 { return float64(count) / median(took[way]).Seconds() }
		for _, way := range ways {
			aim, least := "", 0.0
			switch {
			case strings.HasPrefix(way, "RocketMQ"):
				aim, least = "≥ 80 %", .8*rate("broker")
			case strings.HasPrefix(way, "HTTP"):
				aim, least = "≥ 60 k msg/s", 60e3
			}
			note(t, way+", 1 KiB, flush: "+flush, aim, "%.0f k msg/s, %.0f %% of the broker's", rate(way)/1e3, 100*rate(way)/rate("broker"))
			if rate(way) < least {
				t.Errorf("%s, flush: %s, misses its aim", way, flush)
			}
		}
	}
}

const doorConnections, doorBatch = 4, 200

func timeDoor(t *testing.T, way, flush string, count int64) time.Duration {
	address := openDoor(t, way, "flush: "+flush+", store: {segment: 64MiB}")
	send := func(count int64) (err error) {
		if strings.HasPrefix(way, "HTTP") {
			return postBatches(address, count)
		}
		_, err = flow{addr: address, request: sends("doors", 4, 1024), connections: doorConnections, burst: doorBatch, count: count}.run(t.Context())
		return err
	}
	first := send(doorBatch) // makes the topic
	began := time.Now()
	if err := errors.Join(first, send(count)); err != nil {
		t.Fatal(err)
	}
	return time.Since(began)
}

func openDoor(t *testing.T, way, settings string) (address string) {
	if way == "broker" {
		s := harness.NewServer(t, t.TempDir(), settings)
		s.Start()
		return s.Broker
	}
	dir := socketstest.Dir(t)
	t.Setenv("SLUICE_SIDECAR_DOORS_ROCKETMQ_UNIX_PATH", dir+"/r")
	t.Setenv("SLUICE_SIDECAR_DOORS_HTTP_UNIX_PATH", dir+"/h")
	e := harness.NewEdge(t, t.TempDir(), harness.FreeAddr(t), settings, "")
	e.Start()
	return map[string]string{
		"RocketMQ over TCP": e.RocketMQ, "RocketMQ over unix": "unix:" + dir + "/r", "HTTP over TCP": e.HTTP, "HTTP over unix": "unix:" + dir + "/h",
	}[way]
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
