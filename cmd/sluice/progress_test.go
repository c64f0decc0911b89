package main

import (
	"bytes"
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestProgressBar(t *testing.T) { fixture.Bubble(t, testProgressBar) }

func testProgressBar(t *testing.T) {
	var screen bytes.Buffer
	bar := &progressBar{w: &screen, began: time.Now().Add(-10 * time.Second)}
	out := besideBar{&screen, bar}
	bar.show(0, 100)
	bar.show(50, 100)
	fmt.Fprint(out, "found\n")
	fmt.Fprint(out, "more\n")
	bar.show(200, 100)
	bar.clear()
	bar.clear()
	want := regexp.QuoteMeta("\r["+"..............................] ") + ` +0 %\x1b\[K` +
		`\r\[#{15}\.{15}\]  50 %, 10s left\x1b\[K` + `\r\x1b\[Kfound\nmore\n` +
		`\r\[#{30}\] 100 %, 0s left\x1b\[K\r\x1b\[K`
	if !regexp.MustCompile("^" + want + "$").Match(screen.Bytes()) {
		t.Errorf("the terminal got %q", screen.String())
	}
}
