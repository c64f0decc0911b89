package main

import (
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/internal/timespan"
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
Damaged records are skipped with a warning on stderr.`,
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
			d := &dump{out: cmd.OutOrStdout(), warn: cmd.ErrOrStderr(), filter: f, left: f.count, bounded: f.count > 0}
			if f.number < 0 {
				return d.log(cmd, s)
			}
			return d.queue(s)
		})
	}
	return cmd
}

// A filter says which messages to print.
type filter struct {
	queue, topic, key, tag string
	since, until           string
	from, to, count        int64

	number             int32 // of the queue, -1 for all
	sinceTime, endTime int64 // ms since 1970
}

func addFilterFlags(cmd *cobra.Command) *filter {
	f := &filter{}
	flags := cmd.Flags()
	flags.StringVar(&f.queue, "queue", "", "only the queue `TOPIC/NUMBER`")
	flags.StringVar(&f.topic, "topic", "", "only this topic")
	flags.StringVar(&f.key, "key", "", "only messages with this key or unique key")
	flags.StringVar(&f.tag, "tag", "", "only messages with this tag")
	flags.Int64Var(&f.from, "from", 0, "skip messages before this queue offset")
	flags.Int64Var(&f.to, "to", 0, "skip messages at or after this queue offset; 0 means no limit")
	flags.StringVar(&f.since, "since", "", "skip messages stored before `TIME`: RFC 3339, local time as '2006-01-02 15:04', or a duration ago such as 90m or 3d")
	flags.StringVar(&f.until, "until", "", "skip messages stored at `TIME` or later")
	flags.Int64Var(&f.count, "count", 0, "stop after `N` messages; 0 means no limit")
	cmd.MarkFlagsMutuallyExclusive("queue", "topic")
	return f
}

func (f *filter) parse() (err error) {
	if f.from < 0 || f.to < 0 || f.count < 0 {
		return usagef("--from, --to and --count must be 0 or more")
	}
	f.number = -1
	if f.queue != "" {
		if f.topic, f.number, err = queueName(f.queue); err != nil {
			return err
		}
	}
	if f.to == 0 {
		f.to = math.MaxInt64
	}
	now := time.Now()
	if f.sinceTime, err = pointInTime("--since", f.since, math.MinInt64, now); err != nil {
		return err
	}
	f.endTime, err = pointInTime("--until", f.until, math.MaxInt64, now)
	return err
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

// pointInTime reads a time, or how long before now it was.
func pointInTime(flag, text string, absent int64, now time.Time) (ms int64, err error) {
	if text == "" {
		return absent, nil
	}
	if days, ok := strings.CutSuffix(text, "d"); ok {
		if n, err := strconv.Atoi(days); err == nil && n >= 0 {
			return now.AddDate(0, 0, -n).UnixMilli(), nil
		}
	}
	if t, ok := timespan.ParseTimeOrAge(text, now); ok {
		return t.UnixMilli(), nil
	}
	return 0, usagef("%s: %q is neither a time such as 2026-01-31T08:00:00Z nor a duration such as 90m or 3d", flag, text)
}

func (f *filter) takes(v *message.View) bool {
	if at := v.QueueOffset(); at < f.from || at >= f.to {
		return false
	}
	if t := v.StoreTimestamp(); t < f.sinceTime || t >= f.endTime {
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
	warn    io.Writer
	filter  *filter
	left    int64
	bounded bool
}

func (d *dump) log(cmd *cobra.Command, s *offline.Store) error {
	var failed error
	_, err := s.Walk(cmd.Context(), offline.Walk{
		Damage: warnDamage(d.warn),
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

func (d *dump) queue(s *offline.Store) error {
	q, err := s.Queue(d.filter.topic, d.filter.number)
	if err != nil {
		return err
	}
	var failed error
	err = q.Units(max(d.filter.from, q.Min()), func(offset int64, u offline.Unit) bool {
		if offset >= d.filter.to {
			return false
		}
		if u.Gap() || !u.Written() {
			return true
		}
		v, err := s.Record(u.LogOffset)
		if err != nil {
			fmt.Fprintf(d.warn, "sluice: skipped queue offset %d: %s\n", offset, printable(err.Error()))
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
