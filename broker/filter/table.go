package filter

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"time"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

const (
	// refreshInterval is how often the table follows the consumers.
	refreshInterval = 10 * time.Second
	// keepDead is how long a group is remembered that does not subscribe any more.
	keepDead = 24 * time.Hour
	// keepText is how many bytes of expressions are remembered.
	keepText = 16 << 20
)

// A Table is Filters that remember in consumerFilter.json (RocketMQ storage formats,
// "config") which groups filter by expressions, for Apache's broker when it takes the
// directory over: nothing here is read from it. It is behind by up to refreshInterval.
type Table struct {
	*Filters
	o    TableOptions
	rows *statefile.Table[topicFilters, filterFile]
}

// TableOptions are what a Table needs.
type TableOptions struct {
	SQL bool // see New
	// Subscriptions are those of the connected groups, by group.
	Subscriptions func() iter.Seq2[string, *protocol.SubscriptionData]
	Logger        *slog.Logger
	Now           func() time.Time // wall clock
}

// filterFile is the text of consumerFilter.json.
type filterFile struct {
	FilterDataByTopic map[string]*topicFilters `json:"filterDataByTopic"`
}

// topicFilters are the groups that filter one topic. It never changes once it is in the
// table.
type topicFilters struct {
	GroupFilterData map[string]groupFilter `json:"groupFilterData"`
	Topic           string                 `json:"topic"`
}

type groupFilter struct {
	BloomFilterData bloomData `json:"bloomFilterData"`
	BornTime        int64     `json:"bornTime"`      // ms
	ClientVersion   int64     `json:"clientVersion"` // of the subscription
	ConsumerGroup   string    `json:"consumerGroup"`
	DeadTime        int64     `json:"deadTime"` // ms; 0: it subscribes now
	Expression      string    `json:"expression"`
	ExpressionType  string    `json:"expressionType"`
	Topic           string    `json:"topic"`
}

// OpenTable loads the table at path, or begins a new one.
func OpenTable(fsys segment.FS, path string, o TableOptions) (*Table, error) {
	file := statefile.New(fsys, path, o.Logger, func(f *filterFile) error {
		if f.FilterDataByTopic == nil {
			return errors.New("has no filterDataByTopic")
		}
		return nil
	})
	loaded, _, err := file.LoadOrSetAside(o.Now())
	if err != nil {
		return nil, fmt.Errorf("filters: %w", err)
	}
	rows := map[string]*topicFilters{}
	if loaded != nil {
		maps.Copy(rows, loaded.FilterDataByTopic)
		maps.DeleteFunc(rows, func(_ string, f *topicFilters) bool { return f == nil })
	}
	return &Table{Filters: New(o.SQL), o: o, rows: statefile.NewTable(protocol.DataVersion{}, rows, statefile.TableOptions[topicFilters, filterFile]{
		File: file, Now: o.Now,
		Form: func(_ protocol.DataVersion, rows iter.Seq2[string, *topicFilters]) *filterFile {
			return &filterFile{FilterDataByTopic: maps.Collect(rows)}
		},
	})}, nil
}

// Run follows the consumers until ctx ends, and leaves the table complete in its file.
func (t *Table) Run(ctx context.Context) error {
	state.NewSaver(state.SaverOptions{
		Save: t.refresh, Interval: refreshInterval,
		Logger: t.o.Logger, Subject: "the consumers' filters", Effect: "retrying",
	}).Loop(ctx)
	if err := t.rows.Settle(); err != nil {
		return fmt.Errorf("filters: %w", err)
	}
	return nil
}

// subscribers are the groups that filter a topic by expressions.
type subscribers map[string]*protocol.SubscriptionData

// refresh makes the table what the consumers subscribe to now.
func (t *Table) refresh() error {
	now := map[string]subscribers{}
	for group, s := range t.o.Subscriptions() {
		if s.ExpressionType == "" || s.ExpressionType == protocol.ExpressionTag {
			continue
		}
		if now[s.Topic] == nil {
			now[s.Topic] = subscribers{}
		}
		now[s.Topic][group] = s
	}
	return t.rows.Change(func(v *statefile.View[topicFilters]) (map[string]*topicFilters, error) {
		changed := map[string]*topicFilters{}
		at, size := t.o.Now(), 0
		for topic, row := range v.All() {
			next := row.without(now[topic], at)
			size += next.size()
			if next != row {
				changed[topic] = next
			}
		}
		for topic, groups := range now {
			row, ok := changed[topic]
			if !ok {
				row = v.Get(topic)
			}
			if next := t.with(row, topic, groups, at, &size); next != row {
				changed[topic] = next
			}
		}
		return changed, nil
	})
}

func (f *topicFilters) size() (n int) {
	if f != nil {
		for _, g := range f.GroupFilterData {
			n += len(g.Expression)
		}
	}
	return n
}

// without is f with the groups marked that have left, and without those that left long
// ago; f itself when there are none, nil when no other is left.
func (f *topicFilters) without(now subscribers, at time.Time) *topicFilters {
	next := &topicFilters{Topic: f.Topic, GroupFilterData: map[string]groupFilter{}}
	changed := false
	for group, g := range f.GroupFilterData {
		if now[group] == nil && g.DeadTime == 0 {
			g.DeadTime, changed = at.UnixMilli(), true
		}
		if now[group] == nil && at.Sub(time.UnixMilli(g.DeadTime)) >= keepDead {
			changed = true
			continue
		}
		next.GroupFilterData[group] = g
	}
	switch {
	case !changed:
		return f
	case len(next.GroupFilterData) == 0:
		return nil
	}
	return next
}

// with is f, which may be nil, with what groups subscribe to; f itself when it has that.
func (t *Table) with(f *topicFilters, topic string, groups subscribers, at time.Time, size *int) *topicFilters {
	next := &topicFilters{Topic: topic, GroupFilterData: map[string]groupFilter{}}
	if f != nil {
		maps.Copy(next.GroupFilterData, f.GroupFilterData)
	}
	changed := false
	for group, s := range groups {
		old := next.GroupFilterData[group]
		same := old.Expression == s.SubString && old.ExpressionType == s.ExpressionType
		if same && old.DeadTime == 0 && old.ClientVersion == s.SubVersion {
			continue
		}
		born := old.BornTime
		if !same {
			born = at.UnixMilli()
			if *size+len(s.SubString) > keepText || t.Check(s.ExpressionType, s.SubString) != nil {
				continue // what cannot be served, its consumers are told
			}
			*size += len(s.SubString)
		}
		changed = true
		next.GroupFilterData[group] = groupFilter{
			BloomFilterData: bloomOf(group, topic), BornTime: born, ClientVersion: s.SubVersion, ConsumerGroup: group,
			Expression: s.SubString, ExpressionType: s.ExpressionType, Topic: topic,
		}
	}
	if !changed {
		return f
	}
	return next
}
