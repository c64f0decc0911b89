package agent

import (
	"fmt"
	"strings"
	"testing"
)

func TestRecentLogIsBounded(t *testing.T) {
	var l recentLog
	for i := range 100 {
		_, _ = fmt.Fprintln(&l, i, strings.Repeat("x", 2*maxRecentLineBytes))
	}
	if all, last := l.last(0), l.last(1); len(all) != maxRecentBytes/maxRecentLineBytes || len(last) != 1 || !strings.HasPrefix(last[0], "99 ") {
		t.Errorf("%d lines are kept, and the last is %.9q", len(all), last)
	}
}
