// Package lanerule declares the rule of a route, and parses its filter and templates. It imports no upstream, so that the
// configuration can be checked without them.
package lanerule

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/broker/filter"
	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
	"github.com/sluicemq/sluice/upstream/template"
)

// DefaultProfile names the link profile that every upstream has.
const DefaultProfile = "default"

// CoreLinger is the default linger of a sidecar's upstream to the gateway of a core.
const CoreLinger = 250 * time.Millisecond

// PropertySeries is the httpapi.SeriesOf a message in a filter. It is not stored.
const PropertySeries = "HTTP_RELAY_SERIES"

// A Rule sends the topics that match one of its patterns to one upstream. Of the rules of one upstream the first that
// matches counts; rules of different upstreams all count. The comments of its fields are those of the key reference.
type Rule struct {
	// Topic names, in which `*` matches any characters. Required.
	Topics []string `koanf:"topics"`
	// Name of the destination. Required.
	Upstream string `koanf:"upstream"`
	// Failover upstreams, in order of preference.
	Failover []string `koanf:"failover"`

	// Template of the topic's name upstream.
	Rename string `koanf:"rename"`
	// SQL92 expression over properties, and fields of a JSON body as `body.PATH`. Only matching messages are forwarded.
	Filter string `koanf:"filter"`
	// Properties to set, each as `name=template`.
	Set []string `koanf:"set" format:"template"`
	// Properties to remove.
	Remove []string `koanf:"remove" format:"text"`
	// Template of the forwarded body.
	Body string `koanf:"body" format:"template"`
}

// Matches tells whether one of the patterns has the topic.
func (r *Rule) Matches(topic string) bool {
	return slices.ContainsFunc(r.Topics, func(pattern string) bool {
		ok, _ := path.Match(pattern, topic)
		return ok
	})
}

// Compiled has the parsed texts of a Rule. The zero value forwards all messages unchanged.
type Compiled struct {
	Selector  *filter.Program // nil: all messages
	Transform *Transform      // nil: none
	rename    template.Template

	seriesFilter string // the filter's text if it mentions PropertySeries
}

// A FieldError says which field of a Rule is invalid.
type FieldError struct {
	Field string // the key in a route, such as "filter"
	Err   error
}

func (e *FieldError) Error() string { return e.Field + ": " + e.Err.Error() }

func (e *FieldError) Unwrap() error { return e.Err }

// Compile parses r. Each error is a *FieldError.
func (r Rule) Compile() (c Compiled, err error) {
	if r.Filter != "" {
		if c.Selector, err = filter.ParseWithFields(r.Filter); err != nil {
			return c, &FieldError{"filter", err}
		}
	}
	if strings.Contains(r.Filter, PropertySeries) {
		c.seriesFilter = r.Filter
	}
	if c.rename, err = template.Parse(r.Rename); err != nil {
		return c, &FieldError{"rename", err}
	}
	for _, field := range c.rename.Fields() {
		if field != "topic" {
			return c, &FieldError{"rename", fmt.Errorf("{%s} cannot be part of a topic's name; {topic} and {host} can", field)}
		}
	}
	if _, err = c.NameOf("topic"); err != nil {
		return c, err
	}
	c.Transform, err = newTransform(r)
	return c, err
}

// Selects reports whether the filter lets a message with these properties and this body pass.
func (c *Compiled) Selects(properties []byte, body bodyfield.Body) bool {
	if c.seriesFilter != "" {
		properties = c.withSeries(properties)
	}
	return c.Selector == nil || c.Selector.MatchWithBody(properties, body)
}

// MaySelect is Selects for a message whose body is not known.
func (c *Compiled) MaySelect(properties []byte) bool {
	return c.Selector != nil && c.Selector.ReadsBody() || c.Selects(properties, bodyfield.Body{})
}

// withSeries returns the properties that the filter may use, including PropertySeries. It leaves out the others,
// because properties beyond the size limit match no filter.
func (c *Compiled) withSeries(properties []byte) []byte {
	series := httpapi.SeriesOf(properties)
	if series == "" {
		return properties
	}
	used := message.AppendPropertiesIf(nil, properties, func(name []byte) bool { return strings.Contains(c.seriesFilter, string(name)) })
	used = message.AppendProperty(used, PropertySeries, series)
	if len(used) > message.MaxPropertiesLen {
		return properties
	}
	return used
}

// WithoutSeries returns a filter that passes all messages except those of a series, whose name never has a quote.
// In a release that lacks PropertySeries, the filter passes all.
func WithoutSeries(series string) string {
	return fmt.Sprintf("%s IS NULL OR %[1]s <> '%s'", PropertySeries, series)
}

// NameOf returns a topic's name at the upstream.
func (c *Compiled) NameOf(topic string) (string, error) {
	if c.rename == nil {
		return topic, nil
	}
	name := string(c.rename.AppendTo(nil, &message.Message{Topic: topic}, template.BodyFields{}))
	if err := message.ValidateTopic(name); err != nil {
		return "", &FieldError{"rename", err}
	}
	return name, nil
}
