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

func TestDigestNamesTheTestsThatHang(t *testing.T) {
	const failure = `panic: test timed out after 55m0s
	running tests:
		TestA (54m51s)
		TestA/b (3s)

goroutine 976 [running]:
testing.(*M).startAlarm.func1()
	testing/testing.go:2802 +0x605
`
	const want = `panic: test timed out after 55m0s
still running: TestA (54m51s)
still running: TestA/b (3s)
`
	if got := digest(failure); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}
