package main

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol/message"
)

// sending holds the flags of send.
type sending struct {
	*reach
	group, tag       string
	orderingKey      string
	file, http       string
	keys, properties []string
	quiet            bool
	asJSON           *bool
}

func newSend(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "send TOPIC [MESSAGE|-]",
		Short: "Send a message, each line of stdin as a message, or a file",
		Long: `Send one message. If MESSAGE is - or missing, send each non-empty line of stdin as a message.
Up to 128 waiting lines share a request and a queue. A failure ends the command; its error says how many lines are stored.
For each stored message, print its ID, queue and offset. A sidecar also reports the acknowledgement level.
The exit code is 1 if a broker stores a message but cannot confirm its flush or its replication.
Lines end with LF or CRLF. Without an LF in the first 4 MiB they end with CR, and are sent once that much or all has come.
Line ends and byte order marks are removed, and UTF-16 input with such a mark is converted; other bytes are unchanged.
RocketMQ does not store empty property values and splits keys at spaces; the command warns about both.

A property's value is stored as typed, except that --property a=1,b=2 sets two properties. To store such a value
in one property, put the pair in double quotes, and double those inside it: --property '"a=1,b=2"'.

--file uploads a file under its base name to a sidecar's HTTP input, with its SHA-256 digest. The command ends when the
file is on the sidecar's disk, and shows its progress on a terminal. It stores nothing if the same file still waits there.
The topic must go only to Sluice hosts or directories. --timeout then limits only the connecting, and -q prints nothing.`,
		Example: `  sluice send orders hello
  sluice send orders --tag new --key 4711 --property shop=7 '{"total": 12}'
  seq 1000 | sluice send -n 10.0.0.11:9876 readings -
  sluice send -n unix:/run/sluice/rocketmq.sock --ordering-key pump-7 readings 21.5
  sluice send files --file cam.jpg`,
		Args: cobra.RangeArgs(1, 2),
	}
	o := &sending{reach: addClientFlags(cmd, s), asJSON: addJSONFlag(cmd)}
	cmd.Flags().StringVar(&o.group, "group", "sluice-cli", "producer `GROUP`")
	cmd.Flags().StringVar(&o.tag, "tag", "", "`TAG` that consumers can filter by")
	cmd.Flags().StringVar(&o.orderingKey, "ordering-key", "", "messages with the same `KEY` go to one queue and keep their order")
	cmd.Flags().StringArrayVar(&o.keys, "key", nil, "`KEY` for 'sluice query'; repeatable")
	cmd.Flags().Var((*propertyFlag)(&o.properties), "property", "user property `NAME=VALUE`; repeatable")
	cmd.Flags().BoolVarP(&o.quiet, "quiet", "q", false, "print only the number of stored messages")
	cmd.Flags().StringVar(&o.file, "file", "", "upload this `FILE` instead of sending a message")
	cmd.Flags().StringVar(&o.http, "http", "", "`ADDR` of the sidecar's HTTP input for --file (host:port or unix:/path); default: that of the local sidecar, or "+defaultHTTPInput)
	cmd.MarkFlagsMutuallyExclusive("http", "data", "instance")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := message.ValidateTopic(args[0]); err != nil {
			return usageError{err}
		}
		if cmd.Flags().Changed("file") {
			return o.sendFile(cmd, args)
		}
		if cmd.Flags().Changed("http") {
			return usagef("--http applies only to --file; name the server of a message with -n")
		}
		template, err := o.message(args[0], cmd.ErrOrStderr())
		if err != nil {
			return usageError{err}
		}
		bodies := one(args[len(args)-1])
		if len(args) == 1 || args[1] == "-" {
			bodies = lines(s.in).until(cmd.Context())
		}
		return o.with(cmd, func(ctx context.Context, c *client.Client) error {
			stored, err := o.send(ctx, c, template, bodies, cmd.OutOrStdout(), cmd.ErrOrStderr())
			if o.quiet {
				return errors.Join(err, printOutcome(cmd, *o.asJSON, map[string]int{"stored": stored}, "%d stored", stored))
			}
			return err
		})
	}
	return cmd
}

// A propertyFlag collects NAME=VALUE arguments as typed. pflag's own type for them parses CSV, which corrupts values.
type propertyFlag []string

func (f *propertyFlag) Type() string   { return "stringToString" }
func (f *propertyFlag) String() string { return "[" + strings.Join(*f, ",") + "]" }

func (f *propertyFlag) Set(argument string) error {
	*f = append(*f, argument)
	return nil
}

// propertySeparators delimit names and values in RocketMQ's encoding of properties.
const propertySeparators = "\x01\x02"

// message returns the message that the flags describe, without a body. It warns about values that RocketMQ changes.
func (o *sending) message(topic string, warn io.Writer) (message.Message, error) {
	m := message.Message{Topic: topic}
	keys := strings.Join(o.keys, " ")
	if strings.ContainsAny(o.tag+o.orderingKey+keys+strings.Join(o.properties, ""), propertySeparators) {
		return m, errors.New(`tags, keys and properties must not contain the bytes \x01 and \x02`)
	}
	var properties []string
	for _, flag := range o.properties {
		pairs := splitProperties(flag)
		if len(pairs) > 1 {
			fmt.Fprintf(warn, "sluice: --property %q sets %d properties; see 'sluice send --help' to store it as one\n", flag, len(pairs))
		}
		properties = append(properties, pairs...)
	}
	given := map[string]bool{}
	for _, property := range slices.Backward(properties) { // the last value of a name wins
		name, value, ok := strings.Cut(property, "=")
		switch {
		case !ok || name == "":
			return m, fmt.Errorf("--property %q is not NAME=VALUE", property)
		case message.IsSystemProperty(name):
			return m, fmt.Errorf("--property %s: this name belongs to the system", name)
		case given[name]:
		case value == "":
			fmt.Fprintf(warn, "sluice: leaving out property %q: RocketMQ does not store empty values\n", name)
		default:
			m.SetProperty(name, value)
		}
		given[name] = true
	}
	for _, key := range o.keys {
		if strings.Contains(key, " ") {
			fmt.Fprintf(warn, "sluice: --key %q counts as several keys: RocketMQ separates keys with spaces\n", key)
		}
	}
	m.SetProperty(message.PropertyTags, o.tag)
	m.SetProperty(message.PropertyShardingKey, o.orderingKey)
	m.SetProperty(message.PropertyKeys, keys)
	return m, nil
}

// splitProperties returns the NAME=VALUE pairs in one --property flag. The flag is a list only if it is one CSV record
// of pairs with plain names, such as a=1,b=2 or "a=x,y",b=2. Anything else is one pair, and so is p=CN=edge,O=plant,
// whose first value continues as a list of its own.
func splitProperties(flag string) []string {
	records, err := csv.NewReader(strings.NewReader(flag)).ReadAll()
	if err != nil || len(records) != 1 {
		return []string{flag}
	}
	pairs := records[0]
	if !strings.HasPrefix(flag, `"`) && (len(pairs) == 1 || strings.Count(strings.TrimRight(pairs[0], "="), "=") > 1) {
		return []string{flag}
	}
	for _, pair := range pairs {
		if name, _, ok := strings.Cut(pair, "="); !ok || !isPlainName(name) {
			return []string{flag}
		}
	}
	return pairs
}

func isPlainName(name string) bool {
	return name != "" && !strings.ContainsFunc(name, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("_-.", r)
	})
}

func (o *sending) send(ctx context.Context, c *client.Client, m message.Message, bodies bodySource, out, warn io.Writer) (stored int, err error) {
	producer, err := client.NewProducer(c, client.ProducerOptions{Group: o.group, Timeout: o.timeout, CompressOver: compressOver})
	if err != nil {
		return 0, usageError{err}
	}
	_, prioritized := m.Property(message.PropertyPriority) // brokers ignore it in a batch
	batches := &batchSender{producer: producer, template: m, source: bodies, singly: prioritized || client.Alone(&m)}
	var unconfirmed error
	for {
		results, err := batches.sendNext(ctx)
		if errors.Is(err, errAllSent) {
			return stored, unconfirmed
		} else if err != nil {
			return stored, fmt.Errorf("after %d messages: %w", stored, err)
		}
		if stored == 0 {
			o.warnUnordered(ctx, producer, m.Topic, warn)
		}
		o.established = true
		if status := results[0].Status; status != client.SendOK && unconfirmed == nil {
			unconfirmed = fmt.Errorf("message %d was the first to get %s: it is stored, but a failure of the broker can lose it", stored+1, status)
		}
		if results[0].PossibleDuplicate {
			_ = printLine(warn, "sluice: warning: messages %d to %d may be stored twice, with the same IDs, because an attempt got no response",
				stored+1, stored+len(results))
		}
		stored += len(results)
		for _, result := range results {
			r := sendReceipt{fmt.Sprint(result.Status), result.MessageID, m.Topic, result.Queue.BrokerName, result.Queue.QueueID, result.QueueOffset, fmt.Sprint(result.Level)}
			if err := o.print(out, r); err != nil {
				return stored, fmt.Errorf("after %d messages: %w", stored, err)
			}
		}
	}
}

// warnUnordered warns if the messages are commands, and are spread over several queues.
func (o *sending) warnUnordered(ctx context.Context, p *client.Producer, topic string, warn io.Writer) {
	if o.orderingKey != "" || !lookup.IsCommandTopic(topic) {
		return
	}
	route, err := p.Route(ctx, topic)
	if err == nil && len(route.Write) > 1 {
		_ = printLine(warn, "sluice: warning: these commands can arrive out of order, because topic %s has %d queues; give the edge's id as --ordering-key",
			topic, len(route.Write))
	}
}

// A sendReceipt says where a message was stored.
type sendReceipt struct {
	Status string `json:"status"`
	ID     string `json:"id"`
	Topic  string `json:"topic"`
	Broker string `json:"broker"`
	Queue  int32  `json:"queue"`
	Offset int64  `json:"offset"`
	Level  string `json:"level,omitempty"` // only from a sidecar
}

func (o *sending) print(out io.Writer, r sendReceipt) error {
	switch {
	case o.quiet:
		return nil
	case *o.asJSON:
		return printJSONLine(out, r)
	}
	return printLine(out, "%s", strings.TrimSpace(fmt.Sprintf("%s %s %s/%d offset %d %s", r.Status, r.ID, r.Broker, r.Queue, r.Offset, r.Level)))
}
