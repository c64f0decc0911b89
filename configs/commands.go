package configs

import (
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
)

// addCommandDownlink adds the downlink that sidecar.commands stands for, unless another has its name or its topic.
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
		if name == enroll.CommandTopic || d.Upstream == core && matches(d.From, enroll.CommandTopic) {
			return
		}
	}
	if s.Downlinks == nil {
		s.Downlinks = map[string]Downlink{}
	}
	s.Downlinks[enroll.CommandTopic] = Downlink{Upstream: core, From: enroll.CommandTopic, Tags: "all || {edge}"}
	for _, key := range []string{"upstream", "from", "tags"} {
		c.origins["sidecar.downlinks."+enroll.CommandTopic+"."+key] = inferredOrigin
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
