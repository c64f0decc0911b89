package node

import (
	"encoding/json"
	"fmt"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/upstream/streams"
)

// A configProfile is the profile that was made of a configuration.
type configProfile struct {
	config    *configs.Config
	authority *enroll.Authority // may be nil
	profile   replica.Profile
}

// profile implements replica.Options.Profile.
func (r *replication) profile() *replica.Profile {
	c, last := r.config.Load(), r.lastProfile.Load()
	var authority *enroll.Authority
	if file := r.node.authority; file != nil {
		authority = file.GatewayAuthority()
	}
	if last == nil || last.config != c || last.authority != authority {
		last = &configProfile{c, authority, newProfile(c)}
		if authority != nil { // operators copy it from host to host
			last.profile.Digests["gateway.authority"] = fmt.Sprint(authority.Trusted())
		}
		r.lastProfile.Store(last)
	}
	return &last.profile
}

func newProfile(c *configs.Config) replica.Profile {
	if replicates(c, configs.RoleBroker) {
		return replica.Profile{Digests: c.SharedDigests(), TopicAges: topicAgeRules(c.Broker.Store.TopicMaxAge)}
	}
	policies, _ := json.Marshal(c.Sidecar.StreamSettings().Policies) // they have only texts and numbers
	return replica.Profile{Digests: c.SharedDigests(), TopicAges: topicAgeRules(c.Sidecar.Store.TopicMaxAge), Policies: policies}
}

// peerStreams implements streams.Options.Peers. A peer whose policies cannot be read counts as one that drops nothing.
func (r *replication) peerStreams() (peers []streams.Settings, waiting bool) {
	encoded, waiting := r.replica.PeerPolicies()
	for _, text := range encoded {
		var peer streams.Settings
		if json.Unmarshal(text, &peer.Policies) != nil {
			peer.Policies = nil
		}
		peers = append(peers, peer)
	}
	return peers, waiting
}
