package fleet

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/protocol/cargo"
)

// A Report is the body of request 7304; docs/contributing/fleet-protocol.md has its layout.
type Report struct {
	Edge string
	Figures
}

const (
	maxReportBytes  = 512
	maxVersionBytes = 48
	maxCodeBytes    = 48
	maxInterval     = 7 * 24 * time.Hour
	maxAge          = 100 * 365 * 24 * time.Hour
	// maxCount keeps the sum over a full table within an int64.
	maxCount = math.MaxInt64 / MaxEdges

	budgetLowBit = 0x80
	configBit    = 0x80
)

// forwardingStates is indexed by the code on the wire. New states go at the end.
var forwardingStates = []string{"unknown", "online", "throttled", "blocked", "offline", "stalled", "disk-full", "unverified"}

// statuses is indexed by the code on the wire. New ones go at the end.
var statuses = []string{"", "ok", "degraded", "standby", "refusing", "stuck"}

// commandUses is indexed by the code on the wire.
var commandUses = []CommandUse{"", TakesCommands, TakesNoCommands}

// modes is indexed by the code on the wire.
var modes = []Mode{"", Off, Read, Manage}

var (
	errTruncated = errors.New("it is truncated")
	errVersion   = errors.New("a configuration has an invalid version")
)

func unprintable(r rune) bool { return r <= ' ' || r > '~' }

// Append appends the encoded report. It cuts values to the limits that ParseReport enforces.
func (r *Report) Append(b []byte) []byte {
	version := strings.Join(strings.FieldsFunc(r.Version, unprintable), "_")
	for _, text := range [...]string{r.Edge, version[:min(len(version), maxVersionBytes)]} {
		b = append(append(b, byte(len(text))), text...)
	}
	state := byte(max(slices.Index(forwardingStates, r.Forwarding), 0))
	if r.BudgetLow {
		state |= budgetLowBit
	}
	b = append(b, state)
	for _, n := range [...]int64{
		int64(min(r.Interval, maxInterval) / time.Second), r.Backlog, int64(min(r.OldestAge, maxAge) / time.Second), r.Gaps, r.DeadLetters,
	} {
		b = appendCount(b, n)
	}
	code := r.Problem[:min(len(r.Problem), maxCodeBytes)]
	b = append(b, byte(max(slices.Index(statuses, r.Status), 0)), byte(len(code)))
	b = append(b, code...)
	for _, n := range [...]int64{r.Undelivered, r.Lost, int64(min(r.LossMark, maxLossMark))} {
		b = appendCount(b, n)
	}
	others := r.OtherProblems
	if len(others) > maxCodeBytes { // keep whole codes
		others = others[:max(strings.LastIndexByte(others[:maxCodeBytes+1], ' '), 0)]
	}
	b = append(append(b, byte(len(others))), others...)
	b = r.appendClock(r.appendRemote(b))
	b = append(b, byte(max(slices.Index(commandUses, r.Commands), 0)))
	if r.Config.Remembers {
		decision := r.Config.Decision
		b = appendCount(append(append(b, byte(len(decision.Rollout))), decision.Rollout...), decision.At)
	}
	return b
}

// appendRemote takes one byte unless the edge has had an overlay.
func (r *Report) appendRemote(b []byte) []byte {
	mode := byte(max(slices.Index(modes, r.Remote), 0))
	if r.Config == (Config{Remembers: r.Config.Remembers, Decision: r.Config.Decision}) {
		return append(b, mode)
	}
	b = append(b, mode|configBit)
	for _, v := range [...]Version{r.Config.Version, r.Config.Previous, r.Config.Trial, r.Config.Failed} {
		b = append(append(b, byte(len(v))), v...)
	}
	return b
}

func (d *decoder) remote() (mode Mode, c Config) {
	code := d.byte()
	mode = valueOf(modes, code&^configBit)
	if code&configBit != 0 {
		c = Config{Version: Version(d.text()), Previous: Version(d.text()), Trial: Version(d.text()), Failed: Version(d.text())}
	}
	return mode, c
}

func appendCount(b []byte, n int64) []byte {
	return binary.AppendUvarint(b, uint64(min(max(n, 0), maxCount)))
}

// ParseReport decodes a report from an untrusted edge. It ignores trailing bytes, which later releases may add.
// The report of an edge that is too old is no error; see Figures.TooOld.
func ParseReport(body []byte) (Report, error) {
	if len(body) > maxReportBytes {
		return Report{}, fmt.Errorf("invalid edge report: it has %d bytes, the limit is %d", len(body), maxReportBytes)
	}
	d := decoder{rest: body}
	r := Report{Edge: d.text()}
	r.Version = d.text()
	state := d.byte()
	r.Forwarding, r.BudgetLow = forwardingStates[0], state&budgetLowBit != 0
	if code := int(state &^ budgetLowBit); code < len(forwardingStates) {
		r.Forwarding = forwardingStates[code]
	}
	r.Interval, r.Backlog, r.OldestAge = d.seconds(maxInterval), d.number(maxCount), d.seconds(maxAge)
	r.Gaps, r.DeadLetters = d.number(maxCount), d.number(maxCount)
	if d.err == nil && !d.details(&r.Figures) {
		r.Figures = r.tooOldFigures()
	}
	if len(d.rest) > 0 && r.Remote == Manage { // an edge that has not opened its overlays sends no decision
		r.Config.Remembers = true
		r.Config.Decision = Decision{Version(d.text()), d.number(maxCount)}
	}
	if d.err == nil && !r.Config.valid() {
		d.err = errVersion
	}
	codes := r.Problem + strings.ReplaceAll(r.OtherProblems, " ", "")
	if d.err == nil && (max(len(r.Problem), len(r.OtherProblems)) > maxCodeBytes || strings.ContainsFunc(codes, unprintable)) {
		d.err = fmt.Errorf("a problem's code is at most %d printable ASCII characters", maxCodeBytes)
	}
	if d.err == nil {
		d.err = cargo.CheckEdge(r.Edge)
	}
	if d.err == nil && (len(r.Version) > maxVersionBytes || strings.ContainsFunc(r.Version, unprintable)) {
		d.err = fmt.Errorf("a version is at most %d printable ASCII characters", maxVersionBytes)
	}
	if d.err != nil {
		return Report{}, fmt.Errorf("invalid edge report: %w", d.err)
	}
	return r, nil
}

// details reads the fields from status to commands. It returns false, without an error, if the edge is too old.
func (d *decoder) details(f *Figures) bool {
	if isOldRelease(f.Version) {
		return false
	}
	f.Status = valueOf(statuses, d.byte())
	f.Problem = d.text()
	f.Undelivered = d.number(maxCount)
	f.Lost = d.number(maxCount)
	f.LossMark = LossMark(d.number(maxLossMark))
	f.OtherProblems = d.text()
	f.Remote, f.Config = d.remote()
	f.ClockAhead = d.clockAhead(f)
	f.Commands = valueOf(commandUses, d.byte())
	if errors.Is(d.err, errTruncated) {
		d.err = nil
		return false
	}
	return true
}

// valueOf returns the value that has a code on the wire, or "" for a code of a later release.
func valueOf[T ~string](values []T, code byte) T {
	if int(code) >= len(values) {
		return ""
	}
	return values[code]
}

// A decoder reads the fields of a report, and returns zero values after an error.
type decoder struct {
	rest []byte
	err  error
}

func (d *decoder) take(n int) []byte {
	if d.err == nil && n > len(d.rest) {
		d.err = errTruncated
	}
	if d.err != nil {
		return make([]byte, n)
	}
	taken := d.rest[:n]
	d.rest = d.rest[n:]
	return taken
}

func (d *decoder) byte() byte { return d.take(1)[0] }

func (d *decoder) text() string { return string(d.take(int(d.byte()))) }

func (d *decoder) number(limit int64) int64 {
	switch n, size := binary.Uvarint(d.rest); {
	case d.err != nil:
	case size == 0:
		d.err = errTruncated
	case size < 0 || n > uint64(limit):
		d.err = fmt.Errorf("a number exceeds its limit of %d", limit)
	default:
		d.take(size)
		return int64(n)
	}
	return 0
}

func (d *decoder) seconds(limit time.Duration) time.Duration {
	return time.Duration(d.number(int64(limit/time.Second))) * time.Second
}
