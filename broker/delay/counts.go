package delay

import (
	"errors"
	"path/filepath"
	"sync"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/protocol"
)

// counts are how many messages of each topic the timer has, as Apache's broker keeps them
// in config/timermetrics. After a crash they may be wrong by what happened since they were
// saved; that ends when none waits.
type counts struct {
	file    *statefile.File[countsFile]
	now     func() int64
	version protocol.DataVersion
	mu      sync.Mutex // a leaf, held with timer.mu to change topics and version, which are read under either
	topics  map[string]*topicCount
	changed map[string]bool // since the last save
}

type countsFile struct {
	DataVersion protocol.DataVersion   `json:"dataVersion"`
	TimingCount map[string]*topicCount `json:"timingCount"`
}

type topicCount struct {
	Count     int64 `json:"count"`
	TimeStamp int64 `json:"timeStamp"`       // ms since 1970, of the last change
	Bytes     int64 `json:"bytes,omitempty"` // of the bodies; see timer.count
}

func (f *countsFile) check() error {
	if f.TimingCount == nil {
		return errors.New("has no timingCount")
	}
	return nil
}

// openCounts reads the counts. They are worth no trouble: without a file they begin at 0.
func openCounts(o *Options) *counts {
	c := &counts{
		file: statefile.New(o.FS, filepath.Join(o.Dir, "config", "timermetrics"), o.Logger, (*countsFile).check),
		now:  func() int64 { return o.Now().UnixMilli() }, topics: map[string]*topicCount{},
		changed: map[string]bool{},
	}
	loaded, _, err := c.file.LoadOrSetAside(o.Now())
	if err != nil {
		o.Logger.Warn("cannot read the counts of delayed messages; starting them from zero", "err", err)
	}
	if loaded != nil {
		c.version = loaded.DataVersion
		for topic, n := range loaded.TimingCount {
			if n != nil {
				c.topics[topic] = n
			}
		}
	}
	return c
}

func (c *counts) add(topic []byte, n, bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at := c.topics[string(topic)]
	if at == nil {
		at = &topicCount{}
		c.topics[string(topic)] = at
	}
	at.Count, at.Bytes, at.TimeStamp = max(at.Count+n, 0), max(at.Bytes+bytes, 0), c.now()
	if at.Count == 0 {
		delete(c.topics, string(topic))
	}
	if !c.changed[string(topic)] {
		c.changed[string(topic)] = true
	}
}

// of returns the counts of a topic and of its local copies.
func (c *counts) of(topic string) Dropped {
	c.mu.Lock()
	defer c.mu.Unlock()
	get := func(key string) Pending {
		if n := c.topics[key]; n != nil {
			return Pending{Messages: n.Count, Bytes: n.Bytes}
		}
		return Pending{}
	}
	return Dropped{Messages: get(topic), LocalCopies: get(localPrefix + topic)}
}

// forget removes the counts of a topic and of its local copies.
func (c *counts) forget(topic string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, key := range [...]string{topic, localPrefix + topic} {
		if c.topics[key] != nil {
			delete(c.topics, key)
			c.changed[key] = true
		}
	}
}

func (c *counts) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for topic := range c.topics {
		c.changed[topic] = true
	}
	clear(c.topics)
}

// changes takes what has changed, in the form of the file; nil when nothing has.
func (c *counts) changes() *countsFile {
	if len(c.changed) == 0 {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.version = c.version.Next(c.now())
	f := &countsFile{DataVersion: c.version, TimingCount: make(map[string]*topicCount, len(c.changed))}
	for topic := range c.changed {
		f.TimingCount[topic] = nil
		if n := c.topics[topic]; n != nil {
			f.TimingCount[topic] = new(*n)
		}
	}
	clear(c.changed)
	return f
}

// form is a copy in the form of the file.
func (c *counts) form() *countsFile {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := &countsFile{DataVersion: c.version, TimingCount: make(map[string]*topicCount, len(c.topics))}
	for topic, n := range c.topics {
		f.TimingCount[topic] = new(*n)
	}
	return f
}
