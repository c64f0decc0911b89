package downlink

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/sluicemq/sluice/upstream/fetch"
)

// A topicSet has a link for each topic that matches the pattern of its own link. One goroutine uses it.
type topicSet struct {
	parent *link
	links  map[string]*link // by topic
}

func (l *link) NewTopics() fetch.Topics {
	l.topics.Store(0)
	return topicSet{l, map[string]*link{}}
}

func (t topicSet) Add(topic string) fetch.Downlink {
	sub := t.parent.Subscription
	sub.From, sub.To = topic, topic
	l := newLink(t.parent.name, sub, t.parent.o, t.parent)
	l.log, l.newStore = l.log.With("topic", topic), t.parent.newStore
	t.links[topic] = l
	t.parent.topics.Store(int64(len(t.links)))
	return localEnd{l}
}

func (t topicSet) Remove(topic string) {
	delete(t.links, topic)
	t.parent.topics.Store(int64(len(t.links)))
}

// SumUp gives the parent the backlog of all topics, and the state of one that fails. A new topic has not failed yet.
func (t topicSet) SumUp() {
	sum, failing := condition{state: Online}, 0
	for _, topic := range slices.Sorted(maps.Keys(t.links)) {
		c := t.links[topic].condition()
		sum.pending += c.pending
		if c.state != Online && !errors.Is(c.err, fetch.ErrConnecting) {
			failing++
			sum.state, sum.err = c.state, fmt.Errorf("%d of %d topics wait; %s: %w", failing, len(t.links), topic, c.err)
		}
	}
	t.parent.change(func() { t.parent.parts[fetch.Whole] = sum })
}
