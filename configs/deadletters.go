package configs

import (
	"slices"
	"strings"
)

// DeadLetters bounds the messages that upstreams refused for good, with those held behind them.
type DeadLetters struct {
	// Total size of dead letters, including messages blocked behind them.
	MaxBytes Size `koanf:"max_bytes" default:"64MiB"`
	// Limit on the number of dead letters. A bundle of them counts as one.
	MaxMessages int64 `koanf:"max_messages" default:"10000" range:"1,100000"`
	// Topic that receives a notice of each dead letter. A route must forward it.
	ForwardTopic string `koanf:"forward_topic"`
}

func (k *checker) deadLetters(s Forwarding) {
	key, d := s.Role+".dead_letters", s.DeadLetters
	if d.MaxBytes < 4096 {
		k.failf(key+".max_bytes", "want at least 4KiB, have %s", d.MaxBytes)
	}
	forwards := func(l Lane) bool { return covered(d.ForwardTopic, l.Topics) != "" }
	if d.ForwardTopic != "" && k.ordinaryTopic(key+".forward_topic", d.ForwardTopic) && !slices.ContainsFunc(s.Routes, forwards) {
		k.failf(key+".forward_topic", "no route forwards %s; add it to the topics of a route", d.ForwardTopic)
	}
}

// ordinaryTopic checks the name of a topic that is no pattern and none of a broker's own.
func (k *checker) ordinaryTopic(key, name string) bool {
	if checkPattern(name) != nil || strings.Contains(name, "*") || name[0] == '%' {
		k.failf(key, "%q is not a topic: want 1 to 127 letters, digits, - and _", name)
		return false
	}
	return true
}
