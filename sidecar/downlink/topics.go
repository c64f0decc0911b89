package downlink

import (
	"fmt"
	"maps"
	"slices"

	"github.com/sluicemq/sluice/internal/delivery/fetch"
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
		s := t.links[topic].status()
		sum.pending += s.Pending
		if s.State != Online && s.LastError != fetch.ErrConnecting.Error() {
			failing++
			sum.state, sum.err = s.State, fmt.Errorf("%d of %d topics wait; %s: %s", failing, len(t.links), topic, s.LastError)
		}
	}
	t.parent.change(func() { t.parent.parts[fetch.Whole] = sum })
}
