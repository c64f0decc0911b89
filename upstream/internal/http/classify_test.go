package http

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/delivery/forward"
	"github.com/sluicemq/sluice/internal/delivery/forward/forwardtest"
	"github.com/sluicemq/sluice/protocol/message"
)

// drain sends ms as a forwarder does, until the first transient error.
func drain(t *testing.T, d *Driver, ms []message.Message) (rejected []int64, rest []message.Message, err error) {
	for len(ms) > 0 {
		n, err := d.Send(t.Context(), forwardtest.Orders(0, ms))
		if ms = ms[n:]; forward.Rejection(err) == nil {
			return rejected, ms, err
		}
		rejected, ms = append(rejected, ms[0].QueueOffset), ms[1:]
	}
	return rejected, nil, nil
}

func TestStatusesAreClassified(t *testing.T) {
	const dead, waits, inDoubt = "a dead letter", "transient", "in doubt"
	for _, c := range []struct {
		statuses []int
		url      string
		want     string
	}{
		{[]int{400, 409, 413, 414, 422, 431}, "", dead},
		{[]int{404, 410}, "/{id}", dead},
		{[]int{401, 403}, "/{id}", waits},
		{[]int{301, 304, 307, 401, 403, 404, 405, 407, 408, 410, 415, 425, 429}, "/{topic}", waits},
		{[]int{302, 303, 500, 502, 503, 504, 507}, "", inDoubt},
	} {
		for _, status := range c.statuses {
			synctest.Test(t, func(t *testing.T) {
				var proven atomic.Bool
				d := newServer(t, func(w http.ResponseWriter, _ received) {
					if proven.Swap(true) {
						w.WriteHeader(status)
					}
				}).driver(Options{URL: c.url})
				_, err := d.Send(t.Context(), forwardtest.Orders(1, described()))
				must(t, err)
				n, err := d.Send(t.Context(), forwardtest.Orders(0, described()))
				got := waits
				if note, _ := d.Ledger().Note(forward.Source{Topic: "orders"}); note.Sent > 0 {
					got = inDoubt
				} else if !errors.Is(err, forward.ErrUnavailable) {
					got = dead
				}
				if n != 0 || got != c.want || !strings.Contains(err.Error(), fmt.Sprint(status)) {
					t.Errorf("%d: %d accepted, then %v, which is %s; want %s", status, n, err, got, c.want)
				}
			})
		}
	}
}

func TestBadMessagesAreFoundInABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lines atomic.Int64
		s, ms := newServer(t, func(w http.ResponseWriter, r received) {
			if strings.Contains(r.body, "bad") {
				w.WriteHeader(http.StatusBadRequest)
			} else {
				lines.Add(int64(strings.Count(r.body, "\n")))
			}
		}), forwardtest.Spooled(0, 200)
		bad := []int64{1, 2, 3, 4, 5, 77, 78, 199}
		for _, i := range bad {
			ms[i].Body = []byte("bad")
		}
		d := s.driver(Options{Lines: true})
		rejected, _, err := drain(t, d, ms)
		if err != nil || !slices.Equal(rejected, bad) || lines.Load() != 192 || len(d.Stats().Ranges) > 0 {
			t.Errorf("%d stored, %v rejected, ranges %v: %v", lines.Load(), rejected, d.Stats().Ranges, err)
		}
	})
}

func TestServerThatRejectsEverythingLeavesTheBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newServer(t, respondWith(http.StatusBadRequest)).driver(Options{})
		rejected, rest, err := drain(t, d, forwardtest.Spooled(0, 100))
		if len(rejected) != 0 || !errors.Is(err, forward.ErrUnavailable) || !strings.Contains(err.Error(), "check url, format") {
			t.Fatalf("%d dead letters, then %v", len(rejected), err)
		}
		for range 24 * 60 {
			time.Sleep(time.Minute)
			_, rest, _ = drain(t, d, rest)
		}
		if dead := 100 - len(rest); dead != 0 {
			t.Errorf("%d dead letters after a day", dead)
		}
	})
}

func TestForbiddenURLIsADeadLetterOnlyWhileTheCredentialsWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var validKey atomic.Bool
		d, ms := newServer(t, func(w http.ResponseWriter, r received) {
			if !validKey.Load() || r.body == "bad" {
				w.WriteHeader(http.StatusForbidden)
			}
		}).driver(Options{URL: "/{offset}"}), forwardtest.Spooled(0, 10)
		ms[0].Body = []byte("bad")
		for range 24 {
			if rejected, _, err := drain(t, d, ms); len(rejected) > 0 || !strings.Contains(err.Error(), "credentials") {
				t.Fatalf("rejected %v, then %v", rejected, err)
			}
			time.Sleep(time.Hour)
		}
		validKey.Store(true)
		if _, err := d.Send(t.Context(), forwardtest.Orders(1, ms[1:2])); err != nil {
			t.Fatal(err)
		}
		if rejected, _, err := drain(t, d, ms); err != nil || !slices.Equal(rejected, []int64{0}) {
			t.Errorf("rejected %v, then %v; want only the first", rejected, err)
		}
	})
}

func TestURLThatComesAndGoesMakesNoDeadLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int64
		d, ms := newServer(t, func(w http.ResponseWriter, _ received) {
			if requests.Add(1)%2 == 1 {
				w.WriteHeader(http.StatusNotFound)
			}
		}).driver(Options{}), forwardtest.Spooled(0, 3)
		for i := range ms {
			if _, err := d.Send(t.Context(), forwardtest.Orders(0, ms[:1])); !errors.Is(err, forward.ErrUnavailable) {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			_, err := d.Send(t.Context(), forwardtest.Orders(1, ms[i:i+1]))
			must(t, err)
		}
	})
}

func TestDeliveryToRocketMQProvesNoSettings(t *testing.T) {
	for broker, letters := range map[string]int{"": 1, "broker-a": 0} {
		synctest.Test(t, func(t *testing.T) {
			d, source := newServer(t, respondWith(http.StatusBadRequest)).driver(Options{}), forward.Source{Topic: "orders"}
			d.Ledger().State(source, 0)
			d.Ledger().WithState(source, func(s *forward.State) { s.Acked, s.Target.BrokerName = 5, broker })
			if rejected, _, err := drain(t, d, forwardtest.Spooled(5, 6)); len(rejected) != letters {
				t.Errorf("after broker %q: rejected %v, then %v", broker, rejected, err)
			}
		})
	}
}

func TestClosedConnectionNamesALargeMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, ms := newServer(t, func(http.ResponseWriter, received) { panic(http.ErrAbortHandler) }).driver(Options{}), forwardtest.Spooled(7, 8)
		ms[0].Body = make([]byte, 100_000)
		if rejected, _, err := drain(t, d, ms); len(rejected) > 0 || !strings.Contains(err.Error(), "100000 bytes from offset 7 of orders") {
			t.Errorf("rejected %v, then %v", rejected, err)
		}
	})
}

func TestRequestsShrinkToTheLimitOfTheServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var wasted atomic.Int64
		s, ms := newServer(t, func(w http.ResponseWriter, r received) {
			if len(r.body) > 2000 {
				wasted.Add(1)
				w.WriteHeader(http.StatusRequestEntityTooLarge)
			}
		}), forwardtest.Spooled(0, 2000)
		d := s.driver(Options{Lines: true})
		for batch := range slices.Chunk(ms, 200) {
			forwardtest.SendAll(t, d, batch)
		}
		if wasted.Load() > 6 {
			t.Errorf("%d of %d requests were too large", wasted.Load(), len(s.received()))
		}
		huge := forwardtest.Spooled(2000, 2010)
		for i := range huge {
			huge[i].Body = bytes.Repeat([]byte("x"), 2001)
		}
		if rejected, _, err := drain(t, d, huge); len(rejected) != len(huge) {
			t.Errorf("%d large messages are rejected, then %v", len(rejected), err)
		}
	})
}

func TestRetryAfter(t *testing.T) {
	const then, later = "Sun, 06 Nov 2033 08:49:37 GMT", "Sun, 06 Nov 2033 08:51:07 GMT" // not by the clock of the test
	for _, c := range []struct {
		status      int
		value, date string
		want        time.Duration
	}{
		{503, "7", then, 7 * time.Second}, {413, "7", then, 7 * time.Second}, {503, "99999999999999999999", then, time.Hour},
		{429, later, then, 90 * time.Second}, {503, then, later, 0}, {503, later, "", 0}, {503, "-1", then, 0}, {429, "soon", then, forward.BusyPause},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := newServer(t, respondWith(c.status, "Retry-After", c.value, "Date", c.date)).driver(Options{})
			if _, err := d.Send(t.Context(), forwardtest.Orders(0, described())); forward.RetryAfter(err) != c.want || !errors.Is(err, forward.ErrUnavailable) {
				t.Errorf("%+v: a pause of %s after %v", c, forward.RetryAfter(err), err)
			}
		})
	}
}

func TestOnlyAWorkingServerEndsTheUseOfCursors(t *testing.T) {
	for _, status := range []int{200, 302, 403, 404, 502} {
		synctest.Test(t, func(t *testing.T) {
			s := newServer(t, respondWith(status, "Content-Type", "text/html"))
			d := s.driver(Options{URL: inputPath})
			_, err := d.Send(t.Context(), forwardtest.Orders(0, described()))
			if !errors.Is(err, forward.ErrUnavailable) || len(s.received()) != 1 || d.verify(t.Context(), "") == nil {
				t.Errorf("%d: %v after %d requests", status, err, len(s.received()))
			}
		})
	}
}

func TestSuccessWithATicketCountsOnlyFromTheInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newServer(t, func(w http.ResponseWriter, r received) {
			if r.Method == http.MethodOptions {
				respondWith(http.StatusNoContent, "Sluice-Input", "1", "Sluice-Cursor", "s c 1 0 0 1")(w, r)
			}
		}).driver(Options{URL: inputPath})
		if n, err := d.Send(t.Context(), forwardtest.Orders(0, described())); n != 0 || !errors.Is(err, forward.ErrUnavailable) {
			t.Errorf("%d accepted: %v", n, err)
		}
	})
}
