package configs

import (
	"cmp"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
)

// addCommandDownlink adds the downlink that sidecar.commands stands for, unless another has its name or its topic.
// One of that name without a topic only changes keys, such as the ttl.
func (c *Config) addCommandDownlink() {
	s := &c.Sidecar
	if !s.Commands {
		return
	}
	core := s.coreUpstream()
	if core == "" {
		c.mistake("sidecar.commands", "has no effect, because no upstream is a core that this edge joins; add a downlink instead")
		return
	}
	for name, d := range s.Downlinks {
		if name == enroll.CommandTopic && d.From != "" || d.Upstream == core && matches(d.From, enroll.CommandTopic) {
			return
		}
	}
	if s.Downlinks == nil {
		s.Downlinks = map[string]Downlink{}
	}
	d := s.Downlinks[enroll.CommandTopic]
	d.Upstream, d.From, d.Tags = cmp.Or(d.Upstream, core), enroll.CommandTopic, cmp.Or(d.Tags, "all || {edge}")
	s.Downlinks[enroll.CommandTopic] = d
	for _, key := range []string{"upstream", "from", "tags"} {
		key = "sidecar.downlinks." + enroll.CommandTopic + "." + key
		if !c.given(key) {
			c.origins[key] = inferredOrigin
		}
	}
}

// coreUpstream returns the name of the first upstream that enrolls the edge, or "".
func (s *Sidecar) coreUpstream() string {
	for _, name := range sortedKeys(s.Upstreams) {
		if u := s.Upstreams[name]; u.Kind == KindRocketMQ && (gateway.IsEnrolled(u.URL) || u.URL == "" && len(u.Namesrv) == 0) {
			return name
		}
	}
	return ""
}
