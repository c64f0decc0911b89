package exposition

import (
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/observe/metrics"
)

func TestWrite(t *testing.T) {
	var got strings.Builder
	err := Write(&got, func(s metrics.Series) {
		s.Put("drain_seconds", math.Inf(1), "Drain.")
		for i, topic := range []string{"a\"b\\c\nd", "\xff", "\xfe"} { // the last two get the same label
			s.Prefixed("broker_").With("topic", topic).With("group", "größe").Count("sent_total", int64(i), "Sent.")
		}
		s.Histogram("wait_seconds", 9, 1.5, map[float64]uint64{1: 7, 0.00025: 2}, "Wait.")
	})
	const want = `# HELP sluice_broker_sent_total Sent.
# TYPE sluice_broker_sent_total counter
sluice_broker_sent_total{group="größe",topic="?"} 1
sluice_broker_sent_total{group="größe",topic="a\"b\\c\nd"} 0
# HELP sluice_drain_seconds Drain.
# TYPE sluice_drain_seconds gauge
sluice_drain_seconds +Inf
# HELP sluice_wait_seconds Wait.
# TYPE sluice_wait_seconds histogram
sluice_wait_seconds_bucket{le="0.00025"} 2
sluice_wait_seconds_bucket{le="1"} 7
sluice_wait_seconds_bucket{le="+Inf"} 9
sluice_wait_seconds_sum 1.5
sluice_wait_seconds_count 9
`
	if err != nil || got.String() != want {
		t.Errorf("got error %v and\n%s\nwant\n%s", err, &got, want)
	}
}

func TestHandlerAddsTheMetricsOfTheProcess(t *testing.T) {
	response := httptest.NewRecorder()
	Handler(func(io.Writer) error { return nil }).ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if got, want := response.Header().Get("Content-Type"), "text/plain; version=0.0.4; charset=utf-8"; got != want {
		t.Errorf("content type %q, want %q", got, want)
	}
	for _, name := range []string{"sluice_build_info", "go_memstats_heap_inuse_bytes", "go_gc_duration_seconds", "process_open_fds"} {
		if !strings.Contains(response.Body.String(), "\n"+name) {
			t.Errorf("%s is missing from\n%s", name, response.Body)
		}
	}
}
