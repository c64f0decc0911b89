package configs

import (
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/identity"
)

// An edge stores its overlay so that earlier releases start with it after a step back. All of them read the same field.
// The first release with overlays does not start if sidecar, or a stream, has a key that it lacks. Of those there is
// one, sidecar.commands, and the next release must not lose it. So the stored text has the downlink that it stands for.

// originalMark begins the first line of such a text, which quotes the overlay as it came from the core. Earlier releases
// keep that line when they save the text again.
const originalMark = "# Rewritten for earlier releases from "

const commandsKey = "sidecar.commands"

// StoredOverlay returns the text to store for the configuration's overlay, whose text is given. OverlayAsOrdered reverses it.
func (c *Config) StoredOverlay(text string) string {
	rewritten := c.withoutCommandsKey(text)
	if rewritten == text && !strings.HasPrefix(text, originalMark) {
		return text
	}
	return originalMark + strconv.QuoteToASCII(text) + "\n" + rewritten
}

func (c *Config) withoutCommandsKey(text string) string {
	root, _ := parseYAML(text)
	if root == nil || c.own == nil || c.own.given(commandsKey) { // the edge's own file needs the next release anyway
		return text
	}
	edits := keyEdits(root, func(key string) string { return strings.Replace(key, commandsKey, commandsKey+"-", 1) })
	if len(edits) == 0 {
		return text
	}
	for _, e := range edits {
		removeKey(root, e.key)
	}
	quotePlaceholders(root)
	root.Content = append(root.Content, c.commandDownlinkKeys()...)
	rewritten, err := yaml.Marshal(root)
	if err != nil || (Overlay{Text: string(rewritten)}).Check() != nil {
		return text
	}
	return string(rewritten)
}

// OverlayAsOrdered returns the overlay in a result of StoredOverlay.
func OverlayAsOrdered(stored string) string {
	line, _, _ := strings.Cut(stored, "\n")
	quoted, rewritten := strings.CutPrefix(line, originalMark)
	if text, err := strconv.Unquote(quoted); rewritten && err == nil {
		return text
	}
	return stored
}

// commandDownlinkKeys returns the keys and values that addCommandDownlink has added.
func (c *Config) commandDownlinkKeys() (pairs []*yaml.Node) {
	d := c.Sidecar.Downlinks[enroll.CommandTopic]
	values := map[string]string{"upstream": d.Upstream, "from": d.From, "tags": d.Tags}
	for _, name := range sortedKeys(values) {
		if key := "sidecar.downlinks." + enroll.CommandTopic + "." + name; c.origins[key] == inferredOrigin {
			value := &yaml.Node{Kind: yaml.ScalarNode, Style: yaml.DoubleQuotedStyle, Value: values[name]}
			pairs = append(pairs, &yaml.Node{Kind: yaml.ScalarNode, Value: key}, value)
		}
	}
	return pairs
}

// removeKey removes a key and its value from the mapping below y that has it.
func removeKey(y, key *yaml.Node) {
	if i := slices.Index(y.Content, key); i >= 0 {
		y.Content = slices.Delete(y.Content, i, i+2)
	}
	for _, child := range y.Content {
		removeKey(child, key)
	}
}

// quotePlaceholders turns each bare {edge} below y into a text, because YAML would write it as a mapping.
func quotePlaceholders(y *yaml.Node) {
	if isEdgePlaceholder(y) {
		y.Kind, y.Tag, y.Style, y.Value, y.Content = yaml.ScalarNode, "", yaml.DoubleQuotedStyle, identity.Placeholder, nil
	}
	for _, child := range y.Content {
		quotePlaceholders(child)
	}
}
