package main

import (
	"strings"
	"testing"
	"testing/fstest"
)

const passingLog = `go test ./...
{"Action":"output","Package":"a","Test":"TestA","Output":"quiet\n"}
{"Action":"pass","Package":"a","Test":"TestA/sub","Elapsed":8}
{"Action":"pass","Package":"a","Test":"TestA","Elapsed":9}
{"Action":"skip","Package":"a","Test":"TestB"}
{"Action":"pass","Package":"a","Elapsed":10}
`

const failingLog = `{"ImportPath":"c","Action":"build-output","Output":"c.go:1: syntax error\n"}
{"Action":"output","Package":"b","Test":"TestGood","Output":"quiet\n"}
{"Action":"output","Package":"b","Test":"TestBad","Output":"=== RUN   TestBad\n"}
{"Action":"output","Package":"b","Test":"TestBad","Output":"got 1, want 2\n"}
{"Action":"pass","Package":"b","Test":"TestGood","Elapsed":1}
{"Action":"fail","Package":"b","Test":"TestBad","Elapsed":20}
{"Action":"output","Package":"b","Test":"TestHung","Output":"panic: test timed out\n"}
{"Action":"fail","Package":"b","Elapsed":600}
make: *** Error 1`

func TestReportCountsTestsAndEndsWithWhatFailed(t *testing.T) {
	stages, err := readStages(fstest.MapFS{
		"stages":   {Data: []byte("race 2 600.4 30.5 2.5\ntest 0 10 4 1\n")},
		"race.log": {Data: []byte(failingLog)},
		"test.log": {Data: []byte(passingLog)},
	})
	if err != nil {
		t.Fatal(err)
	}
	const want = `
stage             wall s   CPU s  passed  failed skipped
race                 600      33       1       1       0
test                  10       5       2       0       1
all                           38       3       1       1

slowest tests
   20 s  b TestBad (race)
    9 s  a TestA (test)
    1 s  b TestGood (race)
    0 s  a TestB (test)

3 passed, 1 failed, 1 skipped

== race failed with status 2
c.go:1: syntax error
got 1, want 2
panic: test timed out
make: *** Error 1
== race in short
c.go:1: syntax error
panic: test timed out
`
	if got := report(stages); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func FuzzLogKeepsItsLastPlainLine(f *testing.F) {
	f.Add(passingLog)
	f.Add(failingLog)
	f.Add(`{"Action":"pass"}`)
	f.Fuzz(func(t *testing.T, text string) {
		const last = "make: *** Error 1\n"
		got, err := readLog(strings.NewReader(text + "\n" + last))
		if err != nil || !strings.HasSuffix(got.failure, last) {
			t.Errorf("got %q, %v", got.failure, err)
		}
		if short := digest(got.failure); len(short) > digestLines*(digestWidth+1) {
			t.Errorf("the digest has %d bytes", len(short))
		}
	})
}
