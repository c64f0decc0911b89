package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
)

const (
	defaultQueues = 8
	permReadWrite = protocol.PermRead | protocol.PermWrite
)

func newTopicCreate(s streams) *cobra.Command {
	return withTopicChange(s, &topicChange{create: true}, &cobra.Command{
		Use:   "create TOPIC",
		Short: "Create a topic",
		Long: `Create a topic on the master brokers, by default with 8 queues and the permission rw.
The topics commands and commands-* get one queue on one broker by default, which keeps commands in order.
On a broker that already has the topic, change only the settings that you name, as 'sluice topic update' does.`,
		Example: "  sluice topic create orders --queues 16\n  sluice topic create jobs --type priority --queues 4\n  sluice topic create orders --broker 10.0.0.21:10911 --perm r",
	})
}

func newTopicUpdate(s streams) *cobra.Command {
	return withTopicChange(s, &topicChange{}, &cobra.Command{
		Use:   "update TOPIC",
		Short: "Change a topic's queues, permission or type",
		Long: `Change the settings that you name on each master broker that has the topic. All other settings and attributes stay.

Consumers cannot read a queue beyond the number of read queues. The command therefore changes nothing if a removed
queue has unread messages. To shrink a topic, lower --write-queues, wait until consumers have caught up, then lower
--read-queues. Changing the number of write queues moves ordering keys to other queues, so the command warns if
a FIFO topic has unread messages.

Unread messages are those that a consumer group has not committed, or all if the topic has no group; delayed messages and
open transactions do not count. More write queues than read queues are rejected too. --force overrides both checks.`,
		Example: "  sluice topic update orders --queues 16\n  sluice topic update orders --perm r\n  sluice topic update orders --write-queues 4",
	})
}

// A topicChange holds the settings that the user has named. Zero means not named.
type topicChange struct {
	create, force       bool
	queues, read, write int32
	perm                int32
	topicType           string
}

func withTopicChange(s streams, change *topicChange, cmd *cobra.Command) *cobra.Command {
	r, brokers, asJSON, f := addReachFlags(cmd, s), addWhereFlags(cmd), addJSONFlag(cmd), cmd.Flags()
	queues, permission := int32(0), "" // the defaults apply to a new topic only
	if change.create {
		queues, permission = defaultQueues, "rw"
	}
	f.Int32Var(&change.queues, "queues", queues, "`N` read and write queues on each broker")
	f.Int32Var(&change.read, "read-queues", 0, "`N` queues on each broker that consumers read from")
	f.Int32Var(&change.write, "write-queues", 0, "`N` queues on each broker that producers write to")
	f.BoolVar(&change.force, "force", false, "apply the change even if it hides messages from consumers")
	perm := f.String("perm", permission, "permission of clients: `rw|r|w`")
	f.StringVar(&change.topicType, "type", "", "the topic's message type, in any case: `"+strings.ToLower(strings.Join(topicTypes, "|"))+"`")
	cmd.Args = topicArgument
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := change.parse(cmd, *perm); err != nil {
			return err
		}
		return r.with(cmd, func(ctx context.Context, c *client.Client) error {
			plans, err := change.planAll(ctx, c, brokers, args[0], cmd.ErrOrStderr())
			if len(plans) == 0 {
				return err
			}
			warnReordering(ctx, cmd.ErrOrStderr(), c, args[0], plans, change.topicType)
			saved, saveErr := saveTopics(ctx, plans, change.topicType)
			return errors.Join(err, saveErr, printAs(cmd, *asJSON, saved, renderSavedTopics))
		})
	}
	return cmd
}

func (c *topicChange) parse(cmd *cobra.Command, perm string) (err error) {
	for name, n := range map[string]int32{"queues": c.queues, "read-queues": c.read, "write-queues": c.write} {
		if cmd.Flags().Changed(name) && n < 1 {
			return usagef("--%s must be at least 1, not %d", name, n)
		}
	}
	if cmd.Flags().Changed("queues") {
		c.read, c.write = cmp.Or(c.read, c.queues), cmp.Or(c.write, c.queues)
	}
	if cmd.Flags().Changed("type") {
		if c.topicType, err = parseTopicType(c.topicType); err != nil {
			return err
		}
	}
	if cmd.Flags().Changed("perm") {
		c.perm, err = permission(perm)
	} else if !c.create && c.read == 0 && c.write == 0 && c.topicType == "" {
		err = usagef("nothing to change; give --queues, --read-queues, --write-queues, --perm or --type")
	}
	return err
}

func permission(text string) (int32, error) {
	switch text {
	case "rw", "wr":
		return permReadWrite, nil
	case "r":
		return protocol.PermRead, nil
	case "w":
		return protocol.PermWrite, nil
	}
	return 0, usagef("--perm: %q is none of rw, r, w", text)
}

// A topicPlan is the new configuration of a topic on one broker.
type topicPlan struct {
	brokerTopic
	config protocol.TopicConfig
	isNew  bool
}

// planAll returns the plans for the brokers that can be reached, and the errors of the others. It returns no plan at
// all if the change would hide messages on any broker; with --force it writes a warning instead.
func (c *topicChange) planAll(ctx context.Context, cl *client.Client, brokers *where, topic string, warn io.Writer) (plans []topicPlan, err error) {
	var unsafe error
	err = brokers.each(ctx, cl, func(addr string) error {
		t := brokerTopic{cl, addr, topic}
		old, exists, err := c.current(ctx, t)
		if err != nil || !exists && !c.create {
			return err
		}
		if !exists {
			queues := cmp.Or(c.read, c.write, defaultQueues)
			old = protocol.TopicConfig{ReadQueueNums: queues, WriteQueueNums: queues, Perm: permReadWrite}
		}
		p := topicPlan{t, c.applyTo(old), !exists}
		if err := p.check(ctx, old); !c.force {
			unsafe = errors.Join(unsafe, err)
		} else if err != nil {
			_, _ = fmt.Fprintf(warn, "sluice: --force overrides this check: %s\n", printable(err.Error()))
		}
		plans = append(plans, p)
		return nil
	})
	switch {
	case unsafe != nil:
		return nil, fmt.Errorf("%w; nothing was changed; --force overrides this check", unsafe)
	case err == nil && len(plans) == 0:
		return nil, fmt.Errorf("topic %s does not exist on these brokers; create it with 'sluice topic create'", topic)
	}
	if c.read == 0 && c.write == 0 && lookup.IsCommandTopic(topic) {
		plans = withOneQueue(plans, err == nil)
	}
	return plans, err
}

// withOneQueue reduces plans so that an existing topic gains no queue, and a new one has a single queue. complete says
// that all brokers have responded; otherwise one of the others may have the topic.
func withOneQueue(plans []topicPlan, complete bool) []topicPlan {
	existing := slices.DeleteFunc(slices.Clone(plans), func(p topicPlan) bool { return p.isNew })
	if len(existing) > 0 || !complete {
		return existing
	}
	first := plans[0]
	first.config.ReadQueueNums, first.config.WriteQueueNums = 1, 1
	return []topicPlan{first}
}

// current returns the topic's settings. A user who may create topics but not read their settings can still
// create a topic that the name server does not know.
func (c *topicChange) current(ctx context.Context, t brokerTopic) (protocol.TopicConfig, bool, error) {
	config, exists, err := t.config(ctx)
	if c.create && errcode.Is(err, protocol.NoPermission) {
		if _, routeErr := admin.Route(ctx, t.c, t.name); errors.Is(routeErr, client.ErrTopicNotFound) {
			return config, false, nil
		}
	}
	return config, exists, err
}

func (c *topicChange) applyTo(config protocol.TopicConfig) protocol.TopicConfig {
	config.ReadQueueNums = cmp.Or(c.read, config.ReadQueueNums)
	config.WriteQueueNums = cmp.Or(c.write, config.WriteQueueNums)
	if c.perm != 0 {
		config.Perm = config.Perm&^permReadWrite | c.perm
	}
	return config
}

// check returns an error if the plan would hide stored or future messages from consumers.
func (p topicPlan) check(ctx context.Context, old protocol.TopicConfig) error {
	read, write := p.config.ReadQueueNums, p.config.WriteQueueNums
	if write > read && (read < old.ReadQueueNums || write > old.WriteQueueNums) {
		return fmt.Errorf("%s: with %d write queues and %d read queues, consumers would miss new messages", p.addr, write, read)
	}
	if read >= old.ReadQueueNums {
		return nil
	}
	unread, err := p.unread(ctx, read, old.ReadQueueNums)
	if err != nil {
		return fmt.Errorf("%s: cannot count unread messages: %w", p.addr, err)
	}
	if unread > 0 {
		return fmt.Errorf("%s: going from %d to %d read queues would hide %s not yet consumed; lower --write-queues first, and let consumers catch up",
			p.addr, old.ReadQueueNums, read, messageCount(unread))
	}
	return nil
}

// topicSettings are a topic's settings on one broker.
type topicSettings struct {
	Topic       string `json:"topic"`
	Address     string `json:"address"`
	ReadQueues  int32  `json:"read_queues"`
	WriteQueues int32  `json:"write_queues"`
	Perm        string `json:"perm"`
	Type        string `json:"type,omitempty"`
	Created     bool   `json:"created"`
}

func saveTopics(ctx context.Context, plans []topicPlan, newType string) (saved []topicSettings, failures error) {
	for _, p := range plans {
		if err := p.save(ctx, p.config, newType); err != nil {
			failures = errors.Join(failures, err)
			continue
		}
		s := p.settings(p.config)
		s.Type, s.Created = cmp.Or(newType, s.Type), p.isNew
		saved = append(saved, s)
	}
	return saved, failures
}

func renderSavedTopics(w io.Writer, all []topicSettings) error {
	for _, s := range all {
		queues := fmt.Sprint(s.ReadQueues)
		if s.ReadQueues != s.WriteQueues {
			queues = fmt.Sprintf("%d read and %d write", s.ReadQueues, s.WriteQueues)
		}
		line := fmt.Sprintf("%s: %s queues, %s", s.Address, queues, s.Perm)
		if s.Type != "" {
			line += ", " + s.Type
		}
		if err := printLine(w, "%s", line); err != nil {
			return err
		}
	}
	return nil
}
