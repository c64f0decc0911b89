package configs

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/sluicemq/sluice/internal/fleet/gateway"
	"github.com/sluicemq/sluice/internal/fleet/identity"
)

// A typo is a pattern that is legal in a filter, but probably not meant literally.
type typo struct{ pattern, advice string }

// The patterns apply after {edge} has been filled in. The first that matches gives the advice.
var (
	placeholderTypo = typo{`[{}]|<\w+>|%\w+%|(?i)(\$\(?|[%\[(])edge`, "the only placeholder is {edge}"}

	tagTypos = []typo{
		{`^$`, "remove the extra ||, or check the variable that should give the tag"},
		placeholderTypo,
		{`^\$`, "write {edge} for the edge's id, or ${NAME} for a variable"},
		{`[*?^]|(^|[/.])[#+>]$`, "tags have no wildcards, so list each tag, or leave the key out to accept all"},
		{`^!|[<>'"()\[\]“”‘’]|[!= ]=`, "write only the tags, as in a || b, without quotes, brackets or conditions"},
		{`[|,;\s\p{Z}｜，；、]|&&`, "separate tags with ||"},
	}
	subjectTypos = []typo{
		placeholderTypo,
		{`[^.][*>]|[*>][^.]|(^|[/.])[#+]($|[/.])`, "the wildcards are * and >, and each must stand alone between dots"},
		{`[|,;]`, "a downlink has one subject, so add a downlink for each"},
	}
	mqttFilterTypos = []typo{
		{`(^|[/.])[*>]+($|[/.])|\*$`, "the wildcards are + for one level and # for all further ones"},
		{`, |\|\|`, "a mapping has one filter, so add a mapping for each"},
	}
)

// adviceOn returns the advice for the first typo in a tag or subject, or "".
func adviceOn(text string, typos []typo) string {
	for _, t := range typos {
		if regexp.MustCompile(t.pattern).MatchString(identity.Expand(text, sampleEdge)) {
			return t.advice
		}
	}
	return ""
}

// warnOfDownlinks adds notes on downlinks that are legal, but would probably not get their messages.
func (c *Config) warnOfDownlinks() {
	for _, name := range sortedKeys(c.Sidecar.Downlinks) {
		d, key := c.Sidecar.Downlinks[name], "sidecar.downlinks."+name
		up := c.Sidecar.Upstreams[d.Upstream]
		c.warnOfTags(key+".tags", d.Tags)
		if advice := adviceOn(d.From, subjectTypos); advice != "" && up.Kind == KindNATS {
			c.mistake(key+".from", fmt.Sprintf("the subject %q is probably mistyped, and would match no message; %s", d.From, advice))
		}
		if advice := adviceOn(d.From, append([]typo{placeholderTypo}, mqttFilterTypos...)); advice != "" && up.Kind == KindMQTT {
			c.mistake(key+".from", fmt.Sprintf("the filter %q is probably mistyped, and would match no message; %s", d.From, advice))
		}
		if fixed := d.From[:strings.IndexAny(d.From+"#", "+#")]; !strings.HasPrefix(fixed, d.RemovePrefix) && !strings.HasPrefix(d.RemovePrefix, fixed) {
			c.mistake(key+".remove_prefix", fmt.Sprintf("has no effect, because no topic of the filter %q begins with it", d.From))
		}
		if gateway.IsEnrolled(up.URL) && isForeignGroup(d.Group) {
			c.note(key+".group", key, "the core lets an edge that has joined use only groups that begin with "+ownGroups+"; rename the group, or leave the key out")
		}
	}
}

func (c *Config) warnOfTags(key, tags string) {
	if tags == "" || tags == "*" {
		return
	}
	for tag := range strings.SplitSeq(tags, "||") {
		tag = strings.TrimSpace(tag)
		if advice := adviceOn(tag, tagTypos); advice != "" {
			c.mistake(key, fmt.Sprintf("the tag %q is compared literally, and messages with other tags are skipped; %s", tag, advice))
			return
		}
	}
}

// warnOfTopicMap reports the filters of the MQTT input that are written in another system's syntax.
func (c *Config) warnOfTopicMap() {
	for i, mapping := range c.Sidecar.Doors.MQTT.Routes {
		if advice := adviceOn(mapping.Filter, mqttFilterTypos); advice != "" {
			c.mistake(fmt.Sprintf("sidecar.inputs.mqtt.topic_map[%d].filter", i), fmt.Sprintf("%q is compared literally; %s", mapping.Filter, advice))
		}
	}
}

// warnOfPlaceholders adds notes on braces that would become part of a subject or topic upstream.
func (c *Config) warnOfPlaceholders() {
	known := strings.NewReplacer("{stream}", "", "{topic}", "", "{queue}", "")
	f := c.Forwarding()
	for _, name := range sortedKeys(f.Upstreams) {
		u, key := f.Upstreams[name], f.UpstreamKey(name)
		if strings.Contains(known.Replace(u.Subject), "{") {
			c.note(key+".subject", key, "has braces that are sent as they are; the placeholders are {stream}, {topic} and {queue}")
		}
		if strings.Contains(u.Topic, "{{") {
			c.note(key+".topic", key, "has braces that are sent as they are; write a placeholder as {topic}")
		}
	}
}

const ownGroups = "sluice-" + identity.Placeholder + "-"

// isForeignGroup reports whether a core denies a group to an enrolled edge, whatever its id.
func isForeignGroup(group string) bool {
	if strings.Contains(group, identity.Placeholder) {
		return !strings.HasPrefix(group, ownGroups)
	}
	return group != "" && !strings.HasPrefix(group, "sluice-")
}
