package charset

import (
	"bufio"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

func FuzzLinesDoNotDependOnReads(f *testing.F) {
	for _, text := range []string{"a\r\n\r\n\nb", "a\r\rb\r", "1%\r2%\n", Mark + "a\n" + Mark + "\n" + Mark + "b", "\n\n", ""} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		end := "\r"
		if strings.Contains(text, "\n") {
			end = "\n"
		}
		var want, got []string
		for line := range strings.SplitSeq(text, end) {
			if line = strings.TrimPrefix(strings.TrimSuffix(line, "\r"), Mark); line != "" {
				want = append(want, line)
			}
		}
		splitter := LineSplitter{Lookahead: len(text) + 1}
		scanner := bufio.NewScanner(iotest.OneByteReader(strings.NewReader(text)))
		scanner.Buffer(nil, splitter.Lookahead)
		scanner.Split(splitter.Split)
		for scanner.Scan() {
			got = append(got, scanner.Text())
		}
		if scanner.Err() != nil || !slices.Equal(got, want) {
			t.Errorf("%q: %q, %v; want %q", text, got, scanner.Err(), want)
		}
	})
}
