package lanes

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/streams"
)

const (
	// fewMessages are no backlog: they go as live data, and nothing overtakes them.
	fewMessages = 64
	// maxSplits bounds the splits of a forwarder. Each outage during a drain takes one.
	maxSplits = 16
	// maxKeyed bounds the forwarders that keep keys in memory.
	maxKeyed = 64
	// liveBatch bounds the messages of a batch on the live track.
	liveBatch = 1024
	// surveyReads is how often a survey reads before the forwarder sends again.
	surveyReads = 32
	savePause   = 10 * time.Second
)

// overtaking is the state with which a forwarder begins and ends splits. The forwarder's methods in this
// file need its lock.
//
// A split begins after all that the main track may have sent, and ends after all that the live track may
// have sent; after a restart that is the end of the queue. Either step is saved before anything is sent
// because of it. So a power cut leaves
//
//	before a save       the old splits, and nothing sent against them
//	after it            the new splits
//	cursors not saved   messages to be sent again, on the tracks that they had
//
// After a failed save the forwarder keeps the old splits and writes them again later. A power cut in
// between, like a lost file, may send messages on both tracks. None is lost, because no track passes an
// unsettled message.
type overtaking struct {
	file       *state.File
	dirty      bool      // the file may differ from the splits in force
	saveAfter  time.Time // earliest next save
	splitAfter time.Time // earliest next split
	reach      [2]int64  // by track: no message from here on was ever sent
	keyed      bool      // counted in Set.keyed

	survey   *split // whose keys are being collected
	surveyed int64

	liveLag     lag
	liveRefused bool      // a message of the live track waits, and the main track has not had a batch since
	liveDue     time.Time // of the next live batch, while there is a backlog
	newest      newest    // under latest-wins
	mainKnown   bool      // no settled batch of the main track has an unknown outcome
}

type splitsFile struct {
	Upstream string  `json:"upstream"`
	Topic    string  `json:"topic"`
	Queue    int32   `json:"queue"`
	Life     int64   `json:"life"` // see spool.Cursor.Life
	Splits   []split `json:"splits"`
}

func (s *Set) splitsFile(upstream string, q *spool.Queue) *state.File {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s/%s/%d", upstream, q.Topic(), q.ID()))
	return state.NewFileWithDir(s.o.FS, filepath.Join(s.o.Dir, fmt.Sprintf("splits-%x.json", sum[:12])), s.o.Logger)
}

// openSplits creates the overtaking state and returns the content of its file.
func (f *forwarder) openSplits() (splitsFile, error) {
	end := f.queue.DispatchedMax()
	f.overtaking = &overtaking{file: f.lane.set.splitsFile(f.lane.upstream, f.queue), reach: [2]int64{end, end}}
	return state.LoadValue[splitsFile](f.overtaking.file)
}

// loadSplits reads the splits that the cursor has not passed yet.
func (f *forwarder) loadSplits() error {
	saved, err := f.openSplits()
	if err != nil {
		return err
	}
	o, end := f.overtaking, f.queue.DispatchedMax()
	var splits []split
	for _, s := range saved.Splits {
		if s.From > end || s.To > end && s.To != openEnd { // the log has lost its tail
			s.To, o.dirty = end, true
		}
		if saved.Life < f.cursor.Life() { // of a deleted topic
			o.dirty = true
		} else if s.To > max(s.From, f.cursor.Durable()) {
			splits = append(splits, s)
		}
	}
	if err = f.useSplits(splits); len(splits) == 0 && !o.dirty {
		f.overtaking = nil
	}
	return err
}

// useSplits puts splits into force, and creates or removes the live cursor.
func (f *forwarder) useSplits(splits []split) error {
	sp, name := f.lane.set.spool, f.lane.upstream+LiveSuffix
	if len(splits) == 0 {
		f.position, f.overtaking.newest = position{cursor: f.cursor}, nil
		f.setKeyed(f.overtaking.survey != nil)
		if cursorOf(f.queue, name) != nil {
			_ = sp.RemoveCursors(name, f.queue) // the spool retries the save
		}
		return nil
	}
	live, err := sp.Cursor(name, f.queue, max(splits[0].From, f.cursor.Offset()))
	if err != nil {
		return err
	}
	f.live, f.splits = live, splits
	f.setKeyed(splits[0].Order != streams.OrderNone)
	return nil
}

// setKeyed counts the forwarder among those that keep keys in memory, or stops doing so.
func (f *forwarder) setKeyed(keyed bool) {
	if o := f.overtaking; o != nil && o.keyed != keyed {
		if o.keyed = keyed; keyed {
			f.lane.set.keyed.Add(1)
		} else {
			f.lane.set.keyed.Add(-1)
		}
	}
}

// saveSplits puts splits into force if they can be made durable.
func (f *forwarder) saveSplits(splits []split) error {
	o := f.overtaking
	err := o.file.Save(state.JSON(splitsFile{f.lane.upstream, f.queue.Topic(), f.queue.ID(), f.cursor.Life(), splits}))
	if err != nil {
		if !o.dirty {
			f.log().Warn("cannot save which messages overtake the backlog; keeping the current order", "err", err)
		}
		splits, o.saveAfter = f.splits, time.Now().Add(savePause)
	}
	o.dirty = err != nil
	return f.useSplits(splits)
}

// steer begins, ends and forgets splits, and returns when it must run again.
func (f *forwarder) steer(p *streams.Policy, end int64) (again time.Duration, err error) {
	if f.overtaking == nil {
		if !f.maySplit(p, end) {
			return wake.Forever, nil
		}
		if !f.lag.behind {
			return liveAge, nil
		}
		if _, err := f.openSplits(); err != nil {
			f.overtaking = nil
			return 0, err
		}
	}
	for len(f.splits) > 0 && f.splits[0].To <= f.cursor.Durable() {
		if err := f.useSplits(f.splits[1:]); err != nil {
			return 0, err
		}
	}
	again = wake.Forever
	if len(f.splits) > 0 && f.splits[0].To <= f.cursor.Offset() {
		again = 2 * time.Second // for the cursor to be saved
	}
	o := f.overtaking
	switch open := f.openSplit(); {
	case o.dirty && time.Now().Before(o.saveAfter):
		return time.Until(o.saveAfter), nil
	case o.dirty:
		return 0, f.saveSplits(f.splits)
	case o.survey != nil:
		return time.Millisecond, f.continueSurvey()
	case open != nil:
		if left := f.splitLifeLeft(open, p, end); left > 0 {
			return min(again, left), nil
		}
		return 0, f.endSplit(*open)
	case !f.maySplit(p, end):
		if len(f.splits) == 0 && f.idleLocked() && f.cursor.Offset() >= end {
			f.overtaking = nil
		}
		return again, nil
	case !f.lag.behind || time.Now().Before(o.splitAfter):
		return liveAge, nil
	}
	s := split{From: end, To: openEnd, Order: p.Order, Key: p.OrderingKey, Field: p.KeyField}
	o.liveLag = lag{}
	f.setKeyed(p.Order != streams.OrderNone)
	if s.whole() {
		return 0, f.saveSplits(append(slices.Clip(f.splits), s))
	}
	s.Stay = make(keyMap, keyMapBytes)
	o.survey, o.surveyed = &s, f.cursor.Durable()
	return 0, nil
}

func (f *forwarder) maySplit(p *streams.Policy, end int64) bool {
	o := cmp.Or(f.overtaking, &noOvertaking)
	return p.Order != streams.OrderQueue && f.backlog(end) > fewMessages && f.settings().FreshShare > 0 && !f.sweepsKeepUp(p) &&
		(len(f.splits) == 0 || len(f.splits) < maxSplits && f.splits[0].fits(p)) && !o.newest.full() &&
		(p.Order == streams.OrderNone || o.keyed || f.lane.set.keyed.Load() < maxKeyed) && f.via.Load().open()
}

// noOvertaking is only read.
var noOvertaking overtaking

// splitLifeLeft returns how long a split may stay open. It ends when the backlog is gone, or when the live
// track has a backlog of its own, which the next split can then overtake.
func (f *forwarder) splitLifeLeft(open *split, p *streams.Policy, end int64) time.Duration {
	live := f.spanFrom(liveTrack, 0, end)
	waited := f.overtaking.liveLag.observe(live.from, end)
	switch {
	case f.cursor.Offset() >= max(open.From, live.from-fewMessages), !open.fits(p), f.overtaking.newest.full(), f.settings().FreshShare == 0:
		return 0
	case live.empty() || len(f.splits) == maxSplits:
		return wake.Forever
	case f.via.Load().open(): // live data exceeds its share, and the splits must last for the whole drain
		return 2*liveAge<<len(f.splits) - waited
	}
	return 2*liveAge - waited
}

func (f *forwarder) endSplit(s split) error {
	splits := slices.Clone(f.splits[:len(f.splits)-1])
	if s.To = max(f.overtaking.reach[liveTrack], f.live.Offset()); s.To > s.From {
		splits = append(splits, s)
	} else if f.cursor.Offset() < s.From && f.via.Load().open() { // it got no permit, nor would the next one
		f.overtaking.splitAfter = time.Now().Add(time.Minute)
	}
	return f.saveSplits(splits)
}

// continueSurvey collects more keys of the backlog, and begins the split when it has them all.
func (f *forwarder) continueSurvey() (err error) {
	o := f.overtaking
	s := o.survey
	for i := 0; i < surveyReads && o.surveyed < s.From && err == nil; i++ {
		part := f.stretch(o.surveyed, s.From)
		o.surveyed, err = f.scan(part, func(_ int64, properties []byte, _ bodyfield.Body) {
			if part.in.track(properties) == mainTrack {
				s.Stay.add(s.keyOf(properties))
			}
		})
	}
	switch {
	case err != nil || o.reach[mainTrack] > s.From || f.cursor.Offset() >= s.From:
		// An unreadable message stops the main track when it gets there, and not before.
		o.survey, o.splitAfter = nil, time.Now().Add(savePause)
		return f.useSplits(f.splits)
	case o.surveyed < s.From:
		return nil
	}
	o.survey = nil
	return f.saveSplits(append(slices.Clip(f.splits), *s))
}

// recallKeys finds the keys that may have overtaken under latest-wins, if they are not known.
func (f *forwarder) recallKeys(ctx context.Context) (err error) {
	if len(f.splits) == 0 || f.splits[0].Order != streams.LatestWins || f.overtaking.newest != nil {
		return nil
	}
	found := newest{}
	for _, s := range f.splits {
		part := span{from: max(s.From, f.cursor.Offset()), to: min(s.To, f.overtaking.reach[liveTrack])}
		for !part.empty() && len(found) < mostKeys+liveBatch && err == nil && ctx.Err() == nil {
			f.lane.set.planner.progressed(f)
			part.from, err = f.scan(part, func(offset int64, properties []byte, body bodyfield.Body) {
				if f.route.wantsContent(properties, body) {
					found.note(s.keySource().ofContent(properties, body), offset)
				}
			})
		}
	}
	if err != nil || ctx.Err() != nil {
		return cmp.Or(err, ctx.Err())
	}
	f.overtaking.newest = found
	return nil
}

// scan calls visit for the first messages of a span without copying them, and returns where to continue.
func (f *forwarder) scan(s span, visit func(offset int64, properties []byte, body bodyfield.Body)) (next int64, err error) {
	return f.lane.set.scan(f.queue, s, visit)
}

func (s *Set) scan(q *spool.Queue, part span, visit func(offset int64, properties []byte, body bodyfield.Body)) (next int64, err error) {
	var records spool.Records
	defer records.Release()
	result := s.read(q, part.from, spool.Limit{Messages: int(min(part.to-part.from, liveBatch)), Bytes: 1 << 20}, nil, &records)
	records.Each(func(record []byte) bool {
		var v message.View
		if v, err = message.ViewOf(record); err == nil && v.QueueOffset() < part.to {
			visit(v.QueueOffset(), v.Properties(), bodyfield.OfRecord(&v))
		}
		return err == nil
	})
	if err = cmp.Or(result.Err, records.Err(), err); err != nil || result.Next <= part.from {
		return part.from, readError(q, part.from, result, err)
	}
	return min(result.Next, part.to), nil
}
