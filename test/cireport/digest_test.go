package main

import "testing"

func TestDigestKeepsCausesAndDropsLogs(t *testing.T) {
	const failure = `WARNING: DATA RACE
Write at 0x00c000000648 by goroutine 7:
  a.open()
      a/source.go:42 +0xb1
  a.resume()
      a/publisher.go:70 +0x2ae

Previous read at 0x00c000000648 by goroutine 8:
  a.audit()
      a/audit.go:63 +0xc4
    a_test.go:12: got 1, want 2
    node.go:64: log of [broker]:
        level=INFO msg=stopping
        level=INFO msg=stopped
--- FAIL: TestA (6.60s)
`
	const want = `data race: Write at 0x00c000000648 by goroutine 7: a.open() a/source.go:42 +0xb1
data race: Previous read at 0x00c000000648 by goroutine 8: a.audit() a/audit.go:63 +0xc4
a_test.go:12: got 1, want 2
node.go:64: log of [broker]:
`
	if got := digest(failure); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}
