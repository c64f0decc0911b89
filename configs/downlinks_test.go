package configs

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestDownlinksAndDeadLetters(t *testing.T) {
	rocket := func(keys string) []string { return []string{"sidecar.downlinks={d: {upstream: core, " + keys + "}}"} }
	jet := func(keys string) []string {
		return []string{nats, jetLane, "sidecar.downlinks={d: {upstream: jet, " + keys + "}}"}
	}
	validate(t, []validation{
		{"from RocketMQ", rocket("from: commands, tags: a || b, ttl: 1h"), ""},
		{"from NATS", jet("from: 'commands.>', to: commands, stream: DOWN"), ""},
		{"the edge's id", rocket("from: commands-{edge}, tags: all || {edge}, group: {edge}-g"), ""},
		{"the edge's id at NATS", jet("from: 'c.{edge}.>', to: c, group: '{edge}'"), ""},
		{"an id that no topic can have", append(rocket("from: c-{edge}"), "sidecar.edge_id=a.b"), `"c-a.b" is not a topic`},
		{"a mistyped id in a topic", rocket("from: 'c-{Edge}'"), "is not a topic"},
		{"a mistyped id in a group", rocket("from: c, group: '{edge_id}'"), "with {edge} for"},
		{"the id as a variable", rocket("from: c, tags: '${edge}'"), "without the $"},
		{"from nowhere", rocket("to: commands"), "must be given"},
		{"unknown upstream", []string{"sidecar.downlinks={d: {upstream: cor, from: c}}"}, "the nearest is core"},
		{"a pattern", rocket("from: 'c*'"), ""},
		{"a regular expression", rocket("from: 'c.*'"), "is not a topic"},
		{"a pattern into one topic", rocket("from: 'c*', to: c"), "keep their names"},
		{"a pattern and one of its topics", rocket("from: 'c*'}, e: {upstream: core, from: c1"), "stored twice"},
		{"a pattern and a copy", rocket("from: 'c*'}, e: {upstream: core, from: c1, to: spare"), ""},
		{"patterns that overlap", rocket("from: 'a*yz'}, e: {upstream: core, from: 'ab*z'"), "stored twice"},
		{"patterns that do not", rocket("from: 'a*', group: g}, e: {upstream: core, from: 'b*', group: g"), ""},
		{"the origin in a subject", []string{nats, jetLane, "sidecar.upstreams.jet.subject=s.{origin}.{topic}"}, "cannot use {origin}"},
		{"stream without NATS", rocket("from: c, stream: S"), "has no effect"},
		{"tags without RocketMQ", jet("from: c, to: c, tags: a"), "has no effect"},
		{"subject without topic", jet("from: a.b"), "the local topic"},
		{"one group twice", rocket("from: c, group: g}, e: {upstream: core, from: c, group: g"), "each would miss messages"},
		{"unbounded letters", []string{"sidecar.dead_letters.max_messages=0"}, "want 1 to"},
		{"notices", []string{"sidecar.dead_letters.forward_topic=refusals"}, ""},
		{"notices that stay", []string{"sidecar.dead_letters.forward_topic=refusals", "sidecar.routes=[{topics: [a], upstream: core}]"}, "no route forwards"},
	})
}

func TestEdgePlaceholderNeedsNoQuotes(t *testing.T) {
	for _, tags := range []string{"{edge}", "{edge} || all", "all || {edge}"} {
		for _, form := range []string{"{upstream: core, from: c, tags: %s}", "\n  upstream: core\n  from: c\n  tags: %s"} {
			text := "sidecar.downlinks.d: " + fmt.Sprintf(form, tags)
			if got := load(t, Loader{File: write(t, text)}).Sidecar.Downlinks["d"].Tags; got != tags {
				t.Errorf("%s: the tags are %q", text, got)
			}
		}
	}
}

func TestProbablyMistypedDownlinksCauseWarnings(t *testing.T) {
	fixture.Slow(t)
	const enrolled = "sidecar.upstreams={core: {kind: rocketmq, url: 'sluice://core:443'}}"
	settings := map[string][]string{
		"tags":  {"sidecar.downlinks={d: {upstream: core, from: c}}"},
		"from":  {nats, jetLane, "sidecar.downlinks={d: {upstream: jet, to: c}}"},
		"group": {enrolled, "sidecar.downlinks={d: {upstream: core, from: c}}"},
	}
	for _, tt := range []struct {
		key, advice string
		values      []string
	}{
		{"tags", "", []string{"*", "a", "a||b", "all || {edge}", "to-{edge}", "eu/west || v1.2 || a:b", "edge || or", "R&D || C++ || zone=1", "订单"}},
		{"tags", "separate tags", []string{"a|b", "a | b", "a,b", "a; b", "a or b", "all {edge}", "a&&b", "a ||| b", "a，b"}},
		{"tags", "no wildcards", []string{"shop-*", "all || *", "shop-?", "#", "shop.>"}},
		{"tags", "{edge}", []string{"{edge_id}", "a || {Edge}", "{{edge}}", "{ edge }", "{edge", "$edge", "$${edge}", "<id>", "%EDGE%", "$SHOP"}},
		{"tags", "only the tags", []string{"[a, b]", "'a' || 'b'", "!a", "TAGS = a", "(a || b)"}},
		{"tags", "extra ||", []string{"a ||", "all || ${SHOP:-}"}},
		{"from", "", []string{">", "c.*.{edge}.>", "$KV.prices.*", "c.edge"}},
		{"from", "{edge}", []string{"c.{edge_id}", "c.$edge", "c.<edge>"}},
		{"from", "wildcards", []string{"c.shop-*", "c>", "c/#", "c.+.x"}},
		{"from", "one subject", []string{"a,b", "a||b"}},
		{"group", "", []string{"sluice-{edge}-g", "sluice-shop-7-g"}},
		{"group", "sluice-{edge}-", []string{"g", "g-{edge}", "sluice-{edge}"}},
	} {
		for _, value := range tt.values {
			key := "sidecar.downlinks.d." + tt.key
			notes := strings.Join(load(t, Loader{Set: append(settings[tt.key], key+"="+value)}).Notes(), "\n")
			if strings.Contains(notes, key) != (tt.advice != "") || !strings.Contains(notes, tt.advice) {
				t.Errorf("%s: %s: got %q, want %q", tt.key, value, notes, tt.advice)
			}
		}
	}
}
