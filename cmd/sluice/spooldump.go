package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/internal/text/timespan"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/offline"
)

// maxShownBody bounds what a compressed body may become when it is shown.
const maxShownBody = 64 << 20

func newSpoolDump() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dump DIR",
		Short: "Print the messages of a store as JSON, one per line",
		Long: `Print the messages of a store as JSON, one per line, in log order. A message is printed if it matches all filters.
Damaged records are skipped with a warning on stderr, and the exit code is then 1.`,
		Example: `  sluice spool dump sluice-data/sidecar
  sluice spool dump sluice-data/sidecar --queue orders/0 --from 100 --count 10
  sluice spool dump sluice-data/broker --topic orders --tag late --since 2026-01-31T08:00:00Z --until 1h`,
		Args: cobra.ExactArgs(1),
	}
	f := addFilterFlags(cmd)
	acceptJSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := f.parse(); err != nil {
			return err
		}
		return withStore(args[0], func(s *offline.Store) error {
			d := &dump{out: cmd.OutOrStdout(), skipped: &damageReport{w: cmd.ErrOrStderr()}, filter: f, left: f.count, bounded: f.count > 0}
			if f.number >= 0 {
				return cmp.Or(d.queue(s), d.skipped.err())
			}
			if err := checkStoredTopic(cmd.Context(), s, f.topic, nil); err != nil {
				return err
			}
			return cmp.Or(d.log(cmd, s), d.skipped.err())
		})
	}
	return cmd
}

// A filter says which messages to print.
type filter struct {
	queue, topic, key, tag string
	since, until, from, to *positionFlag
	count                  int64

	number             int32 // of the queue, -1 for all
	first, end         int64 // queue offsets
	sinceTime, endTime int64 // ms since 1970
}

func addFilterFlags(cmd *cobra.Command) *filter {
	f := &filter{}
	flags := cmd.Flags()
	flags.StringVar(&f.queue, "queue", "", "only the queue `TOPIC/NUMBER`")
	flags.StringVar(&f.topic, "topic", "", "only this topic")
	flags.StringVar(&f.key, "key", "", "only messages with this key or unique key")
	flags.StringVar(&f.tag, "tag", "", "only messages with this tag")
	f.from = addPositionFlag(cmd, "from", "0", "skip messages before "+offsetForms+"; an offset applies to each queue")
	f.to = addPositionFlag(cmd, "to", "0", "skip messages at or after "+offsetForms+"; 0 means no limit")
	f.since = addPositionFlag(cmd, "since", "", "skip messages stored before "+timeForms)
	f.until = addPositionFlag(cmd, "until", "", "skip messages stored at or after "+timeForms)
	flags.Int64Var(&f.count, "count", 0, "stop after `N` messages; 0 means no limit")
	cmd.MarkFlagsMutuallyExclusive("queue", "topic")
	return f
}

func (f *filter) parse() (err error) {
	if f.count < 0 {
		return usagef("--count must be 0 or more")
	}
	f.number = -1
	if f.queue != "" {
		if f.topic, f.number, err = queueName(f.queue); err != nil {
			return err
		}
	}
	f.first, f.end = f.from.Offset, math.MaxInt64
	f.sinceTime, f.endTime = max(f.from.UnixMilli(), f.since.UnixMilli()), math.MaxInt64
	if f.until.text != "" {
		f.endTime = f.until.UnixMilli()
	}
	switch {
	case f.to.Kind == timespan.AtOffset:
		f.end = cmp.Or(f.to.Offset, f.end)
	case f.to.text != "":
		f.endTime = min(f.endTime, f.to.UnixMilli())
	}
	return nil
}

// queueName reads "orders/0".
func queueName(text string) (topic string, number int32, err error) {
	topic, digits, found := strings.Cut(text, "/")
	n, err := strconv.ParseInt(digits, 10, 32)
	if !found || err != nil || n < 0 {
		return "", 0, usagef("--queue: %q is not TOPIC/NUMBER", text)
	}
	if err := message.ValidateTopic(topic); err != nil {
		return "", 0, usageError{err}
	}
	return topic, int32(n), nil
}

func (f *filter) takes(v *message.View) bool {
	if at := v.QueueOffset(); at < f.first || at >= f.end {
		return false
	}
	if t := v.StoreTimestamp(); max(t, 0) < f.sinceTime || t >= f.endTime {
		return false
	}
	if f.topic != "" && f.topic != string(v.Topic()) || f.number >= 0 && f.number != v.QueueID() {
		return false
	}
	return (f.tag == "" || is(v, message.PropertyTags, f.tag)) &&
		(f.key == "" || hasKey(v, f.key) || is(v, message.PropertyUniqueKey, f.key))
}

func is(v *message.View, property, value string) bool {
	have, ok := message.Property(v.Properties(), property)
	return ok && string(have) == value
}

// hasKey tells whether one of the message's keys is key.
func hasKey(v *message.View, key string) bool {
	keys, _ := message.Property(v.Properties(), message.PropertyKeys)
	for one := range strings.FieldsSeq(string(keys)) {
		if one == key {
			return true
		}
	}
	return false
}

// A dump prints messages until it has printed enough.
type dump struct {
	out     io.Writer
	skipped *damageReport
	filter  *filter
	left    int64
	bounded bool
}

func (d *dump) log(cmd *cobra.Command, s *offline.Store) error {
	var failed error
	_, err := s.Walk(cmd.Context(), offline.Walk{
		Damage: d.skipped.add,
		Record: func(v *message.View) bool {
			if !d.filter.takes(v) {
				return true
			}
			var more bool
			more, failed = d.print(v)
			return more && failed == nil
		},
	})
	return errors.Join(failed, err)
}

func warnDamage(w io.Writer) func(offline.Damage) {
	return func(d offline.Damage) {
		fmt.Fprintf(w, "sluice: skipped log offset %d to %d: %s\n", d.From, d.To, printable(fmt.Sprint(d.Cause)))
	}
}

// A damageReport warns of the damaged ranges that a command skips, and counts them.
type damageReport struct {
	w     io.Writer
	count int
}

func (r *damageReport) add(d offline.Damage) {
	r.count++
	warnDamage(r.w)(d)
}

func (r *damageReport) err() error {
	if r.count == 0 {
		return nil
	}
	return errors.New("the store is damaged, so the output may lack messages; 'sluice spool verify' shows what is lost")
}

func (d *dump) queue(s *offline.Store) error {
	q, err := s.Queue(d.filter.topic, d.filter.number)
	if err != nil {
		return err
	}
	var failed error
	err = q.Units(max(d.filter.first, q.Min()), func(offset int64, u offline.Unit) bool {
		if offset >= d.filter.end {
			return false
		}
		if u.Gap() || !u.Written() {
			return true
		}
		v, err := s.Record(u.LogOffset)
		if err != nil {
			d.skipped.count++
			fmt.Fprintf(d.skipped.w, "sluice: skipped queue offset %d: %s\n", offset, printable(err.Error()))
			return true
		}
		if !d.filter.takes(&v) {
			return true
		}
		var more bool
		more, failed = d.print(&v)
		return more && failed == nil
	})
	return errors.Join(failed, err)
}

func (d *dump) print(v *message.View) (more bool, err error) {
	if err := printRecord(d.out, v); err != nil {
		return false, err
	}
	d.left--
	return !d.bounded || d.left > 0, nil
}

// printRecord prints a record's message and where it is in the log.
func printRecord(out io.Writer, v *message.View) error {
	var m message.Message
	if err := message.Decode(v.Bytes(), &m); err != nil {
		return fmt.Errorf("log offset %d: %w", v.PhysicalOffset(), err)
	}
	// A body that cannot be decompressed is shown as it is stored.
	if plain, err := message.Decompress(m.SysFlag, m.Body, maxShownBody); err == nil {
		m.Body = plain
	}
	return printJSONLine(out, struct {
		shownMessage
		LogOffset int64 `json:"log_offset"`
		Size      int   `json:"size"`
	}{shown(&m), v.PhysicalOffset(), v.Size()})
}
