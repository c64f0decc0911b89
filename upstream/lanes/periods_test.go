package lanes

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanerule"
)

// inSession is a sender to the one table of these tests.
type inSession struct {
	forward.Sender
	session string
}

func (s inSession) Features() forward.Features {
	sameTarget := func(destination string) bool { return destination == "table" }
	return forward.Features{Destination: "table", Sharing: &forward.Sharing{SameTarget: sameTarget, Session: s.session}}
}

// sharingSettings reads routes of the form UPSTREAM@SESSION[,KEY=VALUE]..., separated by spaces. The topic is t by default.
func sharingSettings(text string) Settings {
	to := Settings{Upstreams: map[string]Upstream{}}
	for route := range strings.FieldsSeq(text) {
		parts := strings.Split(route, ",")
		name, session, _ := strings.Cut(parts[0], "@")
		to.Upstreams[name] = Upstream{Name: name, Sender: inSession{session: session}}
		r := lanerule.Rule{Topics: []string{"t"}, Upstream: name}
		for _, part := range parts[1:] {
			switch key, value, _ := strings.Cut(part, "="); key {
			case "topic":
				r.Topics = []string{value}
			case "body":
				r.Body = value
			case "remove":
				r.Remove = []string{value}
			case "failover":
				r.Failover = []string{value}
			}
		}
		to.Rules = append(to.Rules, r)
	}
	return to
}

// peersAfter applies settings at the log offsets 0, 100, 200 and so on, and returns the peers of the upstream b for a message.
func peersAfter(t *testing.T, all records, steps []string, topic string, logOffset int64) string {
	var to Settings
	for i, step := range steps {
		to = sharingSettings(step)
		all.remember(to, int64(100*i))
		all.closePeriods(int64(100 * i))
		saved, err := json.Marshal(all)
		clear(all)
		fixture.Must(t, err, json.Unmarshal(saved, &all))
	}
	var s Set
	var p plan
	for _, r := range to.Rules {
		p.rules = append(p.rules, &rule{Rule: r})
	}
	s.history.current.Store(&all)
	s.plan.Store(&p)
	return fmt.Sprint(slices.Sorted(maps.Keys(s.peers(featuresOf(to.Upstreams["b"]).Sharing, p.route("b", topic), topic, logOffset))))
}

func TestPeersHaveStoredAMessageInTheSameWay(t *testing.T) {
	for name, c := range map[string]struct {
		steps         []string
		before, after string // the peers for a message before and after the last step
	}{
		"equal":                      {[]string{"a@1", "a@1 b@1"}, "[a]", "[a]"},
		"another session":            {[]string{"a@1", "a@1 b@2"}, "[]", "[]"},
		"another transform":          {[]string{"a@1", "a@1,body=x b@1,remove=x"}, "[]", "[]"},
		"an earlier session":         {[]string{"a@2", "a@1 b@1"}, "[]", "[a]"},
		"an earlier transform":       {[]string{"a@1,body=x", "a@1 b@1"}, "[]", "[a]"},
		"a transform of other topic": {[]string{"a@1", "a@1,topic=u,body=x a@1 b@1"}, "[a]", "[a]"},
		"only the first rule counts": {[]string{"a@1 a@1,topic=*,body=x", "a@1 a@1,topic=*,body=x b@1"}, "[a]", "[a]"},
		"replaced":                   {[]string{"a@1,body=x", "b@2"}, "[a]", "[a]"},
		"a topic has moved":          {[]string{"a@1 b@2,topic=u", "a@1,topic=v b@2,topic=u b@2"}, "[a]", "[a]"},
		"an equal one is removed":    {[]string{"a@1 b@1", "b@1"}, "[a]", "[a]"},
		"a tenant is removed":        {[]string{"a@1 b@2", "b@2"}, "[]", "[]"},
		"a tenant of patterns":       {[]string{"a@1,topic=t* b@2,topic=*t", "b@2"}, "[]", "[]"},
		"both tenants are replaced":  {[]string{"x@1 y@2", "a@1 b@2"}, "[y]", "[y]"},
		"a second tenant is added":   {[]string{"x@1", "a@1 b@2"}, "[]", "[]"},
		"a tenant's failover":        {[]string{"a@1,failover=b x@2", "b@3 x@2"}, "[a]", "[a]"},
		"a failover with a route":    {[]string{"a@1,failover=b b@2", "b@2"}, "[]", "[]"},
	} {
		t.Run(name, func(t *testing.T) {
			want(t, "peers before", peersAfter(t, records{}, c.steps, "t", 50), c.before)
			want(t, "peers after", peersAfter(t, records{}, c.steps, "t", 150), c.after)
		})
	}
}

func TestEachSessionGetsGapRecords(t *testing.T) {
	want(t, "peers", peersAfter(t, records{}, []string{"a@1,topic=u x@2,body=x b@2"}, forward.GapTopic, 0), "[x]")
}

func TestHistoryOfAnEarlierReleaseKeepsItsPeers(t *testing.T) {
	earlier := records{"a": {Destination: "table"}, "b": {Destination: "table"}, "removed": {Destination: "table"}}
	want(t, "peers", peersAfter(t, earlier, []string{"a@1 b@1 x@2"}, "t", 0), "[a removed]")
}

func TestForgottenPeriodsProveNothing(t *testing.T) {
	steps := []string{"a@2"}
	for i := range 2 * maxPeriods {
		steps = append(steps, fmt.Sprintf("a@1 b@1 a@1,topic=u%d", i))
	}
	all := records{}
	want(t, "peers of an old message", peersAfter(t, all, steps, "t", 50), "[]")
	want(t, "periods", len(all["a"].Periods), maxPeriods)
	want(t, "peers of a recent one", peersAfter(t, records{}, steps, "t", 100*2*maxPeriods-500), "[a]")
}

func TestRenamedUpstreamKeepsItsPeriods(t *testing.T) {
	all := records{}
	all.remember(sharingSettings("x@2"), 0)
	all.remember(sharingSettings("a@1"), 0)
	all.succeed("x", "a")
	all.succeed("x", "a")
	all.closePeriods(100)
	want(t, "periods", len(all["a"].Periods), 2)
	want(t, "an earlier message is alike", all["a"].storedLike(new(rule), "1", "t", 99), false)
	want(t, "a later message is alike", all["a"].storedLike(new(rule), "1", "t", 100), true)
}
