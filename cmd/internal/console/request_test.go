package console

import (
	"errors"
	"net/http"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestWorkersAreBounded(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		pool := newWorkers(1)
		first, second := pool.acquire(t.Context()), pool.acquire(t.Context())
		if e, ok := errors.AsType[*statusError](second); first != nil || !ok || e.code != http.StatusTooManyRequests {
			t.Errorf("first %v, second %v", first, second)
		}
		pool.release()
		if err := pool.acquire(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func FuzzCursor(f *testing.F) {
	f.Add(encodeCursor([]int64{0, 1 << 40, 7}))
	f.Add("____________AQ")
	f.Fuzz(func(t *testing.T, cursor string) {
		ends, err := decodeCursor(cursor, 4)
		if err != nil {
			return
		}
		if again, err := decodeCursor(encodeCursor(ends), 4); err != nil || !slices.Equal(again, ends) || slices.Min(ends) < 0 {
			t.Errorf("%v became %v: %v", ends, again, err)
		}
	})
}
