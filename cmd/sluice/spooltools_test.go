package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// realStore is a store that a spool made: 100 messages in orders/0 and orders/1,
// tags and keys in turn, and a cursor of the upstream core.
func realStore(t *testing.T) string { return storedAt(t, time.Now()) }

// storedAt is one whose messages were stored at a certain time.
func storedAt(t *testing.T, now time.Time) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "store")
	s, err := spool.Open(spool.Options{
		Dir: dir, SegmentBytes: 64 << 10, KeepUnread: true, Now: func() time.Time { return now },
		StoreHost: netip.MustParseAddrPort("10.0.0.1:10911"),
	})
	if err != nil {
		t.Fatal(err)
	}
	for i := range 100 {
		m := message.Message{Body: fmt.Appendf(nil, "body %d %s", i, strings.Repeat("x", 1000)), BornTimestamp: 1_700_000_000_000}
		m.SetProperty(message.PropertyTags, fmt.Sprintf("t%d", i%4))
		m.SetProperty(message.PropertyKeys, fmt.Sprintf("all k%d", i))
		m.SetProperty(message.PropertyUniqueKey, fmt.Sprintf("U%d", i))
		var b spool.Batch
		if _, err := b.Add(s.Queue("orders", int32(i%2)), &m); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(s.Append(&b), s.WaitDurable(t.Context(), b.End())); err != nil {
			t.Fatal(err)
		}
	}
	_, err = s.Cursor("core", s.Queue("orders", 0), 40)
	if err := errors.Join(err, stopStore(t.Context(), s)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// flip changes one byte of the first log file.
func flip(t *testing.T, dir string, at int) {
	t.Helper()
	path := filepath.Join(dir, "commitlog", fmt.Sprintf("%020d", 0))
	data, err := os.ReadFile(path)
	if err == nil {
		data[at] ^= 1
		err = os.WriteFile(path, data, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// found are the bodies' numbers in what dump and get print.
func found(t *testing.T, out string) (numbers []int) {
	t.Helper()
	decoder := json.NewDecoder(strings.NewReader(out))
	for decoder.More() {
		var line struct{ Body string }
		if err := decoder.Decode(&line); err != nil {
			t.Fatal(err)
		}
		n := -1
		fmt.Sscanf(line.Body, "body %d", &n)
		numbers = append(numbers, n)
	}
	return numbers
}

func words(text string) string { return strings.Join(strings.Fields(text), " ") }

func TestSpoolVerify(t *testing.T) {
	dir := realStore(t)
	before := (&storeFiles{t: t, dir: dir}).snapshot()
	r := call(t, nil, "spool", "verify", dir, "--progress")
	for _, want := range []string{"good records 100,", "queues 2, 100 units", "damaged ranges 0, 0 bytes", "findings 0"} {
		if !strings.Contains(words(r.out), want) {
			t.Errorf("no %q in\n%s", want, r.out)
		}
	}
	if r.code != exitOK || !maps.Equal(before, (&storeFiles{t: t, dir: dir}).snapshot()) {
		t.Errorf("exit %d, %s, or files changed", r.code, r.err)
	}
	flip(t, dir, 3000)
	r = call(t, nil, "spool", "verify", dir)
	for _, want := range []string{"log offset 2312 to 3468: body CRC differs", "good records 99,", "damaged ranges 1,", "lost messages 1", "findings 1"} {
		if !strings.Contains(words(r.out), want) {
			t.Errorf("no %q in\n%s", want, r.out)
		}
	}
	if r.code != exitFailure || !strings.Contains(r.err, "damage found in "+dir+": 1 findings, the first: log offset") {
		t.Errorf("exit %d, %q", r.code, r.err)
	}
	if r := call(t, nil, "spool", "verify"); r.code != exitUsage {
		t.Errorf("without a directory: exit %d", r.code)
	}
}

func TestSpoolStatCounts(t *testing.T) {
	dir := realStore(t)
	s := &storeFiles{t: t, dir: dir}
	s.write("index/20260101000000000", []byte("1234567"))
	s.write("quarantine/00000000000000000010-5", []byte("12345"))
	s.write("losses.json", []byte(`{"losses":[{"from":10,"to":15,"cause":"body CRC differs","at":1700000000000,"file":"quarantine/00000000000000000010-5"}]}`))
	r := call(t, nil, "spool", "stat", dir)
	for _, want := range []string{"log offsets 0 to 116532", "quarantine 1 files, 5 bytes", "index 1 files, 7 bytes",
		"log 10 15 2023-11-14T22:13:20.000Z body CRC differs quarantine/00000000000000000010-5"} {
		if !strings.Contains(words(r.out), want) {
			t.Errorf("no %q in\n%s%s", want, r.out, r.err)
		}
	}
}

func TestSpoolDumpFilters(t *testing.T) {
	fixture.Slow(t)
	dir := realStore(t)
	for _, tt := range []struct {
		args  string
		count int
		first int
	}{
		{"", 100, 0},
		{"--topic orders", 100, 0},
		{"--queue orders/1", 50, 1},
		{"--queue orders/1 --from 10 --to 20", 10, 21},
		{"--from 10 --to 20", 20, 20},
		{"--tag t2", 25, 2},
		{"--tag t2 --count 3", 3, 2},
		{"--key all", 100, 0},
		{"--key k17", 1, 17},
		{"--key U18", 1, 18},
		{"--key k1 --queue orders/1", 1, 1},
		{"--since 1h", 100, 0},
		{"--since 99999d", 100, 0},
		{"--since 2020-01-02", 100, 0},
		{"--until 1h", 0, 0},
		{"--since -1h --until last --from first --to last", 100, 0},
		{"--from 1h --to 0x14", 40, 0},
		{"--from last", 0, 0},
		{"--to 1h", 0, 0},
		{"--since 0", 0, 0},
		{"--since 2020-01-02T03:04:05Z --until 2020-01-02T03:04:06Z", 0, 0},
	} {
		r := call(t, nil, append([]string{"spool", "dump", dir}, strings.Fields(tt.args)...)...)
		got := found(t, r.out)
		if r.code != exitOK || len(got) != tt.count || tt.count > 0 && got[0] != tt.first {
			t.Errorf("%s: exit %d, %d messages %v, %s", tt.args, r.code, len(got), got[:min(len(got), 3)], r.err)
		}
	}
	for _, args := range []string{"--since yesterday", "--since 15", "--to -1", "--queue orders/0 --topic orders"} {
		if r := call(t, nil, append([]string{"spool", "dump", dir}, strings.Fields(args)...)...); r.code != exitUsage {
			t.Errorf("%s: exit %d", args, r.code)
		}
	}
}

func TestSpoolDumpPassesDamage(t *testing.T) {
	dir := realStore(t)
	flip(t, dir, 3000) // message 2
	for args, want := range map[string]int{"": 99, "--queue orders/0": 49, "--queue orders/1": 50} {
		r := call(t, nil, append([]string{"spool", "dump", dir}, strings.Fields(args)...)...)
		if got := found(t, r.out); (r.code == exitOK) != (want == 50) || len(got) != want || (want != 50) != strings.Contains(r.err, "sluice: skipped ") {
			t.Errorf("%q: exit %d, %d messages, %q", args, r.code, len(got), r.err)
		}
	}
}

func TestSpoolGet(t *testing.T) {
	dir := realStore(t)
	out := call(t, nil, "spool", "dump", dir, "--key", "k33").out
	var line struct {
		LogOffset int64 `json:"log_offset"`
	}
	if err := json.Unmarshal([]byte(out), &line); err != nil {
		t.Fatal(err)
	}
	id := message.OffsetID(netip.MustParseAddrPort("10.0.0.1:10911"), line.LogOffset)
	for _, tt := range []struct {
		args string
		want []int
		code int
		err  string
	}{
		{"--id " + id, []int{33}, exitOK, ""},
		{"--id " + id + " --topic orders", []int{33}, exitOK, ""},
		{"--id " + id + " --topic other", nil, exitFailure, "is of topic orders"},
		{fmt.Sprint("--offset ", line.LogOffset), []int{33}, exitOK, ""},
		{fmt.Sprint("--offset ", line.LogOffset+1), nil, exitFailure, "no record begins there"},
		{"--key orders/k33", []int{33}, exitOK, ""},
		{"--key other/k33", nil, exitFailure, "no such message"},
		{"--unique-key U34", []int{34}, exitOK, ""},
		{"--unique-key U34 --topic other", nil, exitFailure, "no such message"},
		{"", nil, exitUsage, "at least one of the flags"},
		{"--id xyz", nil, exitUsage, "bad offset message id"},
		{"--offset -5", nil, exitUsage, "0 or more"},
		{"--key k33", nil, exitUsage, "is not TOPIC/KEY"},
		{"--key orders/k33 --unique-key U34", nil, exitUsage, "none of the others"},
	} {
		r := call(t, nil, append([]string{"spool", "get", dir}, strings.Fields(tt.args)...)...)
		if got := found(t, r.out); r.code != tt.code || fmt.Sprint(got) != fmt.Sprint(tt.want) || !strings.Contains(r.err, tt.err) {
			t.Errorf("%s: exit %d, %v, %q", tt.args, r.code, got, r.err)
		}
	}
}

func TestSpoolExportAndImport(t *testing.T) {
	dir, file := realStore(t), filepath.Join(t.TempDir(), "x.sluice")
	r := call(t, nil, "spool", "export", dir, file, "--from-cursor", "core")
	if r.code != exitOK || !strings.Contains(r.out, "10 messages (0 of them before)") || !strings.Contains(r.err, "left out, as core does not read them: orders/1") {
		t.Fatalf("exit %d, %q %q", r.code, r.out, r.err)
	}
	if r := call(t, nil, "spool", "export", dir, file); r.code != exitFailure || !strings.Contains(r.err, "exists") {
		t.Errorf("over a file: exit %d, %q", r.code, r.err)
	}
	to := filepath.Join(t.TempDir(), "new")
	for _, want := range []string{"10 messages are in " + to + ", 0 of them from before", "10 messages are in " + to + ", 10 of them from before"} {
		r := call(t, nil, "spool", "import", file, to, "--segment", "128KiB")
		if r.code != exitOK || !strings.Contains(r.out, want) {
			t.Fatalf("exit %d, %q %q", r.code, r.out, r.err)
		}
	}
	if got := found(t, call(t, nil, "spool", "dump", to).out); len(got) != 10 || got[0] != 80 || got[9] != 98 {
		t.Errorf("imported %v", got)
	}
	if r := call(t, nil, "spool", "verify", to); r.code != exitOK {
		t.Errorf("the new store: %s%s", r.out, r.err)
	}
	if err := os.Truncate(file, 5000); err != nil {
		t.Fatal(err)
	}
	if r := call(t, nil, "spool", "import", file, dir); r.code != exitFailure || !strings.Contains(r.err, file+": byte ") {
		t.Errorf("truncated: exit %d, %q", r.code, r.err)
	}
	if r := call(t, nil, "spool", "import", file, filepath.Dir(file)); r.code != exitFailure || !strings.Contains(r.err, "neither a store nor empty") {
		t.Errorf("into any directory: exit %d, %q", r.code, r.err)
	}
}

func TestSpoolRepair(t *testing.T) {
	fixture.Slow(t)
	dir := realStore(t)
	s := &storeFiles{t: t, dir: dir}
	if r := call(t, nil, "spool", "repair", dir); r.code != exitOK || r.out != "nothing to repair\n" {
		t.Errorf("a sound store: exit %d, %q %q", r.code, r.out, r.err)
	}
	last := filepath.Join(dir, "commitlog", fmt.Sprintf("%020d", 65536))
	data, err := os.ReadFile(last)
	if err != nil {
		t.Fatal(err)
	}
	data[3000] ^= 1
	s.write("commitlog/"+filepath.Base(last), data)
	before := s.snapshot()
	r := call(t, nil, "spool", "repair", dir)
	for _, want := range []string{`level=ERROR msg="log damaged, bytes moved to quarantine"`, "would change " + last, "would make " + filepath.Join(dir, "quarantine"), "nothing was changed"} {
		if !strings.Contains(words(r.out), want) {
			t.Errorf("no %q in\n%s%s", want, r.out, r.err)
		}
	}
	if r.code != exitOK || !maps.Equal(before, s.snapshot()) {
		t.Errorf("exit %d, or files changed", r.code)
	}
	rehearsed := logLines(r.out)
	if r := call(t, nil, "spool", "verify", dir); r.code != exitFailure {
		t.Errorf("verify before: exit %d", r.code)
	}
	r = call(t, nil, "spool", "repair", dir, "--apply")
	if r.code != exitOK || logLines(r.out) != rehearsed {
		t.Errorf("exit %d, it did\n%s\nand not what it said:\n%s", r.code, logLines(r.out), rehearsed)
	}
	if r := call(t, nil, "spool", "verify", dir); r.code != exitOK || !strings.Contains(words(r.out), "lost messages 1") {
		t.Errorf("verify after: exit %d\n%s", r.code, r.out)
	}
	if got := found(t, call(t, nil, "spool", "dump", dir).out); len(got) != 99 {
		t.Errorf("%d messages are left of 100, one was damaged", len(got))
	}
}

// logLines are the lines of a recovery.
func logLines(out string) string {
	return strings.Join(regexp.MustCompile(`(?m)^level=.*$`).FindAllString(out, -1), "\n")
}

// TestSpoolKeepsTheOld: no command deletes messages because they are old.
func TestSpoolKeepsTheOld(t *testing.T) {
	fixture.Slow(t)
	file := filepath.Join(t.TempDir(), "x.sluice")
	if r := call(t, nil, "spool", "export", realStore(t), file); r.code != exitOK {
		t.Fatal(r.err)
	}
	old := storedAt(t, time.Date(2023, 1, 1, 0, 0, 0, 0, time.UTC))
	for i, args := range [][]string{{"spool", "import", file, old}, {"spool", "repair", old, "--apply"}} {
		if r := call(t, nil, args...); r.code != exitOK {
			t.Fatal(r.err)
		}
		if got := found(t, call(t, nil, "spool", "dump", old).out); len(got) != 200 {
			t.Errorf("%d messages of 200 are left after command %d", len(got), i)
		}
	}
}
