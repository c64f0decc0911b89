// Package lanerule parses the filter and the templates of a lane (forwarder). It imports no upstream, so that the
// configuration can be checked without them.
package lanerule

import (
	"fmt"

	"github.com/sluicemq/sluice/broker/filter"
	"github.com/sluicemq/sluice/internal/delivery/template"
	"github.com/sluicemq/sluice/protocol/message"
)

// DefaultProfile names the link profile that every upstream has.
const DefaultProfile = "default"

// A Rule is a lanes.Rule or a configs.Lane, which describe the fields.
type Rule struct {
	Topics         []string
	Upstream       string
	Failover       []string
	Rename, Filter string
	Set, Remove    []string
	Body           string
}

// Compiled has the parsed texts of a Rule. The zero value forwards all messages unchanged.
type Compiled struct {
	Selector  *filter.Program // nil: all messages
	Transform *Transform      // nil: none
	rename    template.Template
}

// Compile parses r. The error begins with the name of the field, in lower case, and a colon.
func (r Rule) Compile() (c Compiled, err error) {
	if r.Filter != "" {
		if c.Selector, err = filter.Parse(r.Filter); err != nil {
			return c, fmt.Errorf("filter: %w", err)
		}
	}
	if c.rename, err = template.Parse(r.Rename); err != nil {
		return c, fmt.Errorf("rename: %w", err)
	}
	for _, field := range c.rename.Fields() {
		if field != "topic" {
			return c, fmt.Errorf("rename: {%s} cannot be part of a topic's name; {topic} and {host} can", field)
		}
	}
	if _, err = c.NameOf("topic"); err != nil {
		return c, err
	}
	c.Transform, err = newTransform(r)
	return c, err
}

// NameOf returns a topic's name at the upstream.
func (c *Compiled) NameOf(topic string) (string, error) {
	if c.rename == nil {
		return topic, nil
	}
	name := string(c.rename.AppendTo(nil, &message.Message{Topic: topic}))
	if err := message.ValidateTopic(name); err != nil {
		return "", fmt.Errorf("rename: %w", err)
	}
	return name, nil
}
