package main

import (
	"cmp"
	"slices"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/cluster/deletion"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/simulate"
	"github.com/sluicemq/sluice/upstream/lanes"
)

// What compression leaves of a message besides its body, fitted to the results of `make bench-edge`.
const (
	drainOverhead  = 12  // in a backlog's batch
	liveOverhead   = 56  // in a request of its own, with the response, unless that is a delta block
	packetOverhead = 208 // of each write to a gateway: three packets with TLS and WebSocket
	maxDeltaBody   = 40  // up to this much of a body, the request is a delta block and has only drainOverhead
)

// downlinkUpkeep is the bytes a second that keep a link with downlinks alive: 0.7 MB a day.
const downlinkUpkeep = 8

// What a store saves of a message, because it compresses numbers better than a link does.
const (
	numberSavings = 10 // of a body that compresses, and at most 60 % of it
	batchSavings  = 4  // of the times and offsets, in a large batch
)

// compressedBody returns what is left of a body, by --compression or else by the ratio of the running sidecar's store.
func (s *scenario) compressedBody(f *simulate.Flow) float64 {
	if s.ratio == 1 && s.measured > 1 {
		return max(f.RecordBytes/s.measured-deletion.DerivedBytes-s.costOf(f.Policy.Name).stored+numberSavings, 0)
	}
	return max(f.RecordBytes-s.costOf(f.Policy.Name).record, 0) / s.ratio
}

// compress sets the space of a flow's messages in a full store, and their size when it drains.
func (s *scenario) compress(f *simulate.Flow) {
	if s.config.CompressBacklog {
		stored := s.compressedBody(f)
		if s.ratio > 1 {
			stored -= min(numberSavings, 0.6*stored)
		}
		stored += s.costOf(f.Policy.Name).stored - batchSavings*(1-1/float64(s.Store.Batch))
		record := deletion.Compressed{Records: 1, Before: int64(f.RecordBytes), After: int64(stored)}
		f.StoreRatio = cmp.Or(s.measured, 1/record.Share())
	}
	switch {
	case f.Policy.Compression == "none":
	case !slices.ContainsFunc(f.Links, func(name string) bool { return !s.isGateway(name) }):
		f.WireBytes = s.compressedBody(f) + drainOverhead
	case f.Policy.Compression != "":
		f.WireBytes = f.RecordBytes / s.ratio
	}
}

func (s *scenario) isGateway(upstream string) bool {
	u := s.config.Upstreams[upstream]
	return u.Kind == configs.KindRocketMQ && u.URL+u.Token != ""
}

func (s *scenario) profile(upstream string) lanes.Profile {
	u := s.config.Upstreams[upstream]
	return node.LinkProfiles(u)[cmp.Or(s.profiles[upstream], u.Profile)]
}

// dailyLinkBytes estimates what the traffic takes on the link to each gateway on a day without an outage.
func (s *scenario) dailyLinkBytes() map[string]int64 {
	daily := map[string]int64{}
	for name := range s.config.Upstreams {
		var bytes, prompt, lingering float64 // per second; the last two count sends
		for _, f := range s.Flows {
			if !s.isGateway(name) || !slices.Contains(f.Links, name) {
				continue
			}
			rate := f.Rate * (1 - f.Unsent[name])
			sends := min(f.Rate/float64(s.Store.Batch), rate)
			bytes += rate * (s.compressedBody(&f) + drainOverhead)
			if s.compressedBody(&f)*float64(s.Store.Batch) > maxDeltaBody {
				bytes += sends * (liveOverhead - drainOverhead)
			}
			if f.Policy.Priority > 0 || f.Policy.Ack == protocol.LevelUpstream {
				prompt += sends
			} else {
				lingering += sends
			}
		}
		writes := prompt + lingering/max(lingering*s.profile(name).Linger.Seconds(), 1)
		for _, d := range s.config.Downlinks {
			if d.Upstream == name && s.isGateway(name) {
				bytes += downlinkUpkeep
				break
			}
		}
		if bytes > 0 {
			daily[name] = int64((bytes + writes*packetOverhead) * (24 * time.Hour).Seconds())
		}
	}
	return daily
}
