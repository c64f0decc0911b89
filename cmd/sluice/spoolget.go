package main

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/offline"
)

func newSpoolGet() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "get DIR",
		Short: "Find messages in a store by ID or key, and print them as JSON",
		Long: `Find messages by offset ID, log offset, key or unique key, and print them as JSON, one per line.
A search by key reads the whole log, because a store may have no index. Damaged records are skipped with a warning
on stderr. The exit code is 1 if no message matches, or a damaged record may have.`,
		Example: `  sluice spool get sluice-data/broker --id 0A00001500002A9F0000000000012C48
  sluice spool get sluice-data/broker --offset 76872
  sluice spool get sluice-data/sidecar --key orders/4711
  sluice spool get sluice-data/sidecar --unique-key 7F0000010A1B18B4AAC2000000010000 --topic orders`,
		Args: cobra.ExactArgs(1),
	}
	w := &wanted{}
	acceptJSONFlag(cmd)
	flags := cmd.Flags()
	flags.StringVar(&w.id, "id", "", "the offset `ID` of the message: 32 or 56 hexadecimal digits")
	flags.Int64Var(&w.offset, "offset", -1, "the message that begins at this log `OFFSET`")
	flags.StringVar(&w.key, "key", "", "messages of a topic with this key: `TOPIC/KEY`")
	flags.StringVar(&w.uniqueKey, "unique-key", "", "messages with this unique `KEY`")
	flags.StringVar(&w.topic, "topic", "", "only messages of this topic")
	cmd.MarkFlagsOneRequired("id", "offset", "key", "unique-key")
	cmd.MarkFlagsMutuallyExclusive("id", "offset", "key", "unique-key")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := w.parse(); err != nil {
			return err
		}
		return withStore(args[0], func(s *offline.Store) error {
			out := cmd.OutOrStdout()
			if w.offset >= 0 {
				return w.one(s, out)
			}
			return w.search(cmd, s, out, cmd.ErrOrStderr())
		})
	}
	return cmd
}

// wanted says which messages to get.
type wanted struct {
	id, key, uniqueKey, topic string
	offset                    int64
}

func (w *wanted) parse() (err error) {
	if w.id != "" {
		if _, w.offset, err = message.ParseOffsetID(w.id); err != nil {
			return usagef("--id: %w", err)
		}
	}
	if (w.id != "" || w.key == "" && w.uniqueKey == "") && w.offset < 0 {
		return usagef("--id and --offset need a log offset of 0 or more")
	}
	if w.key != "" {
		topic, key, found := strings.Cut(w.key, "/")
		if !found || topic == "" || key == "" {
			return usagef("--key: %q is not TOPIC/KEY", w.key)
		}
		if w.topic != "" && w.topic != topic {
			return usagef("--key and --topic name different topics")
		}
		w.topic, w.key = topic, key
	}
	return nil
}

func (w *wanted) one(s *offline.Store, out io.Writer) error {
	v, err := s.Record(w.offset)
	if err != nil {
		return err
	}
	if w.topic != "" && w.topic != string(v.Topic()) {
		return fmt.Errorf("the message at log offset %d is of topic %s", w.offset, v.Topic())
	}
	return printRecord(out, &v)
}

func (w *wanted) search(cmd *cobra.Command, s *offline.Store, out, warn io.Writer) error {
	found, skipped := 0, &damageReport{w: warn}
	var failed error
	_, err := s.Walk(cmd.Context(), offline.Walk{
		Damage: skipped.add,
		Record: func(v *message.View) bool {
			if w.matches(v) {
				found++
				failed = printRecord(out, v)
			}
			return failed == nil
		},
	})
	if err := errors.Join(failed, err); err != nil {
		return err
	}
	if found == 0 {
		return fmt.Errorf("no such message in %s", s.Dir())
	}
	return skipped.err()
}

func (w *wanted) matches(v *message.View) bool {
	switch {
	case w.topic != "" && w.topic != string(v.Topic()):
		return false
	case w.key != "":
		return hasKey(v, w.key)
	}
	return is(v, message.PropertyUniqueKey, w.uniqueKey)
}
