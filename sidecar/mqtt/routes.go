package mqtt

import (
	"fmt"
	"strings"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/protocol/message"
)

// Bounds of topic names and filters.
const (
	mostName   = 1024 // bytes
	mostLevels = 32
)

// A Route stores what is published under the MQTT topics that match Filter in the local Topic.
type Route struct {
	Filter string // with + and #, as in a subscription
	Topic  string
}

// Check tells what is wrong with a route.
func (r Route) Check() error {
	if !validFilter(r.Filter) {
		return fmt.Errorf("%q is no MQTT topic filter: + stands for a whole level, # for all that follow", r.Filter)
	}
	return message.ValidateTopic(r.Topic)
}

// Covers tells whether the route takes every topic that a filter matches.
func (r Route) Covers(filter string) bool {
	if strings.HasSuffix(filter, "#") && !strings.HasSuffix(r.Filter, "#") {
		return false
	}
	return matches(r.Filter, strings.TrimSuffix(filter, "/#"))
}

// route sets the local topic of a message from a client. It leaves it empty if no route matches the
// state message of that client as a mosquitto bridge, which cannot connect unless that is accepted.
func (d *Door) route(p *publication, client string) error {
	if tooLong(p.Name) {
		return errLongTopic
	}
	if !validName(p.Name) {
		return errBadTopicName
	}
	if p.Topic = topicOf(d.settings.Load().Routes, p.Name); p.Topic == "" && p.Name != "$SYS/broker/connection/"+client+"/state" {
		return errNoRoute
	}
	return nil
}

// topicOf returns the local topic of the first route that matches, or "" if none does. The route #
// also takes the topics that begin with $ and match no other route.
func topicOf(routes []Route, name string) (topic string) {
	for _, r := range routes {
		if matches(r.Filter, name) {
			return r.Topic
		}
		if r.Filter == "#" && topic == "" {
			topic = r.Topic
		}
	}
	return topic
}

func matches(filter, name string) bool { return mqttprops.Matches(filter, name) }

func validFilter(filter string) bool {
	return withinBounds(filter) && mqttprops.CheckFilter(filter) == nil
}

func validName(name string) bool { return withinBounds(name) && !hasWildcard(name) }

func hasWildcard(topic string) bool { return strings.ContainsAny(topic, "+#") }

func withinBounds(name string) bool {
	return name != "" && !tooLong(name) && mqttprops.Plain(name)
}

func tooLong(name string) bool { return len(name) > mostName || strings.Count(name, "/") >= mostLevels }
