package lanes

import "github.com/sluicemq/sluice/protocol/message"

// A Course is how the present rules forward a topic to an upstream.
type Course struct {
	Topic     string   // its name there
	Upstreams []string // that one, and those that stand in for it
	Formerly  []string // removed upstreams whose cursors it has taken over
	Rewrites  bool     // bodies are made by a template
	Wants     func(*message.Message) bool
	MayWant   func(properties []byte) bool // for a message whose body is not known
}

// Course is false when no rule joins the two.
func (s *Set) Course(upstream, topic string) (Course, bool) {
	r := s.plan.Load().route(upstream, topic)
	if r == nil {
		return Course{}, false
	}
	c := Course{Topic: r.topic, Formerly: r.formerNames, Rewrites: r.Body != "", Wants: r.wants, MayWant: r.mayWant}
	for _, k := range r.schedulers {
		c.Upstreams = append(c.Upstreams, k.name)
	}
	return c, true
}
