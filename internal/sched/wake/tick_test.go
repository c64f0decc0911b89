package wake

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestTicksShareOneGrid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, d := range []time.Duration{100 * time.Millisecond, time.Second, 7 * time.Second, time.Hour} {
			for _, offset := range []time.Duration{1, 0, d / 3} { // at 0, a tick has just come
				time.Sleep(offset)
				asked := time.Now()
				at := <-Tick(d)
				if wait := at.Sub(asked); at.UnixNano()%int64(d) != 0 || wait <= 0 || wait > d {
					t.Errorf("a tick of %v, asked for at %v, came at %v", d, asked, at)
				}
			}
		}
	})
}

func TestTickersSlowDownUntilThereIsWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a Activity
		began := time.Now()
		time.AfterFunc(16500*time.Millisecond, a.Note)
		ticker := a.NewTicker(time.Second)
		defer ticker.Stop()
		var got []int
		for time.Since(began) < 30*time.Second {
			got = append(got, int((<-ticker.Next()).Sub(began)/time.Second))
		}
		if want := []int{1, 2, 3, 4, 5, 10, 15, 17, 18, 19, 20, 21, 22, 25, 30}; !slices.Equal(got, want) {
			t.Errorf("ticks at seconds %v, want %v", got, want)
		}
		if !ticker.Slowed() {
			t.Error("the ticker is not slowed")
		}
		if a.Note(); ticker.Slowed() {
			t.Error("the ticker is still slowed after work")
		}
	})
}
