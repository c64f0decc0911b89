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
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// drain sends ms as a forwarder does, until the first transient error.
func drain(t *testing.T, d *Driver, ms []message.Message) (rejected []int64, rest []message.Message, err error) {
	for len(ms) > 0 {
		n, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, ms))
		if ms = ms[n:]; forward.Rejection(err) == nil {
			return rejected, ms, err
		}
		rejected, ms = append(rejected, ms[0].QueueOffset), ms[1:]
	}
	return rejected, nil, nil
}

func TestStatusesAreClassified(t *testing.T) {
	fixture.Slow(t)
	for _, c := range []struct {
		statuses                 []int
		deadAlone, deadAmongGood int
	}{
		{[]int{413}, 1, 1},
		{[]int{400, 403, 404, 405, 409, 410, 414, 415, 422, 425, 429, 431, 500, 501, 507}, 0, 1},
		{[]int{301, 302, 303, 304, 307, 401, 407, 408, 502, 503, 504, 511}, 0, 0},
	} {
		for _, status := range c.statuses {
			fixture.Bubble(t, func(t *testing.T) {
				s := newServer(t, func(w http.ResponseWriter, r received) {
					if r.body == "bad" {
						w.WriteHeader(status)
					}
				})
				alone, _ := deliver(t, s.driver(Options{}), withBodies("good", "bad"))
				amongGood, _ := deliver(t, s.driver(Options{}), withBodies("good", "bad", "good", "good"))
				if len(alone) != c.deadAlone || len(amongGood) != c.deadAmongGood {
					t.Errorf("%d: dead letters %v alone, and %v among good messages", status, alone, amongGood)
				}
			})
		}
	}
}

func TestRepeatIsReportedUnlessNothingWasStored(t *testing.T) {
	for _, c := range []struct {
		statuses     []int
		one, several bool
	}{
		{[]int{301, 307, 401, 404, 405, 407, 410, 414, 415, 431}, false, false},
		{[]int{400, 403, 408, 409, 422, 429}, false, true},
		{[]int{302, 303, 500, 502, 503, 504, 507}, true, true},
	} {
		for _, status := range c.statuses {
			for i, ms := range [][]message.Message{withBodies("a"), withBodies("a", "b"), withBodies("a\nb"), withBodies(`{"a":[1,2]}`), relayedTo("/")} {
				fixture.Bubble(t, func(t *testing.T) {
					d := newServer(t, respondWith(status)).driver(Options{Raw: true})
					_, _, _ = drain(t, d, ms)
					_, _, err := drain(t, d, ms)
					if reported := len(d.Stats().Ranges) > 0; reported != (c.one || i > 0 && c.several) || !strings.Contains(err.Error(), fmt.Sprint(status)) {
						t.Errorf("%d to request %d: ranges %v after %v", status, i, d.Stats().Ranges, err)
					}
				})
			}
		}
	}
}

func TestErrorQuotesTheTextOfAPage(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		d := newServer(t, func(w http.ResponseWriter, _ received) {
			w.WriteHeader(http.StatusBadRequest)
			_, _ = fmt.Fprint(w, "<html><title>Certificate error</title><style>p {}</style>\n<p>No&#27; entry</p><!-- padding")
		}).driver(Options{})
		if err := sendOne(t, d, 0, 1); !strings.Contains(err.Error(), "400 Bad Request: «Certificate error No entry»;") {
			t.Error(err)
		}
	})
}

func TestBadMessagesAreFoundInABatch(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		var lines atomic.Int64
		s, ms := newServer(t, func(w http.ResponseWriter, r received) {
			if strings.Contains(r.body, "bad") {
				w.WriteHeader(http.StatusBadRequest)
			} else {
				lines.Add(int64(strings.Count(r.body, "\n")))
			}
		}), forwardtest.Spooled(0, 200)
		bad := []int64{1, 2, 3, 4, 5, 77, 78, 198}
		for _, i := range bad {
			ms[i].Body = []byte("bad")
		}
		d := s.driver(Options{Lines: true})
		rejected, waiting := deliver(t, d, ms)
		if waiting > 0 || !slices.Equal(rejected, bad) || lines.Load() != 192 {
			t.Errorf("%d stored, %v rejected, %d wait", lines.Load(), rejected, waiting)
		}
	})
}

func TestServerThatRejectsEverythingLeavesTheBacklog(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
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
	fixture.Bubble(t, func(t *testing.T) {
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
		if _, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(1, ms[1:2])); err != nil {
			t.Fatal(err)
		}
		if rejected, waiting := deliver(t, d, ms); waiting > 0 || !slices.Equal(rejected, []int64{0}) {
			t.Errorf("rejected %v, and %d wait; want only the first", rejected, waiting)
		}
	})
}

func TestURLThatComesAndGoesMakesNoDeadLetters(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		var requests atomic.Int64
		d, ms := newServer(t, func(w http.ResponseWriter, _ received) {
			if requests.Add(1)%2 == 1 {
				w.WriteHeader(http.StatusNotFound)
			}
		}).driver(Options{}), forwardtest.Spooled(0, 3)
		for i := range ms {
			if _, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, ms[:1])); !errors.Is(err, forward.ErrUnavailable) {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			_, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(1, ms[i:i+1]))
			must(t, err)
		}
	})
}

func TestDeliveryToRocketMQProvesNoSettings(t *testing.T) {
	for broker, letters := range map[string]int{"": 1, "broker-a": 0} {
		fixture.Bubble(t, func(t *testing.T) {
			d, source := newServer(t, respondWith(http.StatusBadRequest, "Content-Type", "text/plain")).driver(Options{}), forward.Source{Topic: "orders"}
			d.Ledger().State(source, 0)
			d.Ledger().WithState(source, func(s *forward.State) { s.Acked, s.Target.BrokerName = 5, broker })
			if rejected, _, err := drain(t, d, asRemoteWrite(forwardtest.Spooled(5, 6))); len(rejected) != letters {
				t.Errorf("after broker %q: rejected %v, then %v", broker, rejected, err)
			}
		})
	}
}

func TestClosedConnectionNamesALargeMessage(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		d, ms := newServer(t, func(http.ResponseWriter, received) { panic(http.ErrAbortHandler) }).driver(Options{}), forwardtest.Spooled(7, 8)
		ms[0].Body = make([]byte, 100_000)
		if rejected, _, err := drain(t, d, ms); len(rejected) > 0 || !strings.Contains(err.Error(), "100000 bytes from offset 7 of orders") {
			t.Errorf("rejected %v, then %v", rejected, err)
		}
	})
}

func TestRequestsShrinkToTheLimitOfTheServer(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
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
		fixture.Bubble(t, func(t *testing.T) {
			d := newServer(t, respondWith(c.status, "Retry-After", c.value, "Date", c.date)).driver(Options{})
			if _, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, described())); forward.RetryAfter(err) != c.want || !errors.Is(err, forward.ErrUnavailable) {
				t.Errorf("%+v: a pause of %s after %v", c, forward.RetryAfter(err), err)
			}
		})
	}
}

func TestOnlyAWorkingServerEndsTheUseOfCursors(t *testing.T) {
	for _, status := range []int{200, 302, 403, 404, 502} {
		fixture.Bubble(t, func(t *testing.T) {
			s := newServer(t, respondWith(status, "Content-Type", "text/html"))
			d := s.driver(Options{URL: inputPath})
			_, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, described()))
			if !errors.Is(err, forward.ErrUnavailable) || len(s.received()) != 1 || d.verify(t.Context(), "") == nil {
				t.Errorf("%d: %v after %d requests", status, err, len(s.received()))
			}
		})
	}
}

func TestSuccessWithATicketCountsOnlyFromTheInput(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		d := newServer(t, func(w http.ResponseWriter, r received) {
			if r.Method == http.MethodOptions {
				respondWith(http.StatusNoContent, "Sluice-Input", "1", "Sluice-Cursor", "s c 1 0 0 1")(w, r)
			}
		}).driver(Options{URL: inputPath})
		if n, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, described())); n != 0 || !errors.Is(err, forward.ErrUnavailable) {
			t.Errorf("%d accepted: %v", n, err)
		}
	})
}
