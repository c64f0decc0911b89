package lanerule

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/template"
)

// mostUnpacked bounds a compressed body that a template needs unpacked, in bytes.
const mostUnpacked = 4 << 20

// A Transform changes properties and body of the messages that a rule forwards.
type Transform struct {
	without map[string]bool // properties that are removed, or set anew
	set     []pairTemplate
	body    template.Template
}

// A pairTemplate makes the name and value of one property.
type pairTemplate struct {
	template.Template
	emptyLen int // of a result without a value
}

// newTransform returns nil for a rule that changes nothing.
func newTransform(r Rule) (t *Transform, err error) {
	if len(r.Set)+len(r.Remove)+len(r.Body) == 0 {
		return nil, nil
	}
	t = &Transform{without: map[string]bool{}}
	for _, name := range r.Remove {
		if err := t.takeOff(name); err != nil {
			return nil, &FieldError{"remove", err}
		}
	}
	for _, pair := range r.Set {
		if err := t.addPair(pair); err != nil {
			return nil, &FieldError{"set", err}
		}
	}
	if t.body, err = template.Parse(r.Body); err != nil {
		return nil, &FieldError{"body", err}
	}
	if t.body != nil { // the producer's type is that of another body
		t.without[httpprops.ContentType] = true
	}
	return t, nil
}

func (t *Transform) takeOff(name string) error {
	switch {
	case name == "":
		return errors.New("a property needs a name")
	case name == message.PropertyUniqueKey || strings.HasPrefix(name, "SLUICE_"):
		return fmt.Errorf("%s must stay as it is: Sluice recognizes duplicates and loops by it", name)
	case t.without[name]:
		return fmt.Errorf("%s is named twice", name)
	}
	t.without[name] = true
	return nil
}

func (t *Transform) addPair(pair string) error {
	name, text, _ := strings.Cut(pair, "=")
	if text == "" || strings.ContainsAny(pair, "\x01\x02") {
		return fmt.Errorf("%q: want name=value", pair)
	}
	value, err := template.Parse(text)
	if err != nil {
		return err
	}
	if slices.Contains(value.Fields(), "body") {
		return fmt.Errorf("%s: a property cannot hold {body}", name)
	}
	t.set = append(t.set, pairTemplate{slices.Concat(template.Literal(name+"\x01"), value, template.Literal("\x02")), len(name) + 2})
	return t.takeOff(name)
}

// SetEdge calls template.Template.SetEdge for all templates.
func (t *Transform) SetEdge(edge string) {
	t.body.SetEdge(edge)
	for _, pair := range t.set {
		pair.SetEdge(edge)
	}
}

// Changes reports whether a property is removed or replaced. t may be nil.
func (t *Transform) Changes(property string) bool { return t != nil && t.without[property] }

// Apply changes m, whose new parts are appended to room. An error is the message's for good.
func (t *Transform) Apply(room []byte, m *message.Message) (_ []byte, err error) {
	if _, ready := message.Property(m.Properties, httpprops.Leftover); t.body != nil && !ready {
		if encoding, ok := message.Property(m.Properties, httpprops.ContentEncoding); ok {
			return room, fmt.Errorf("the route's body template cannot take a body with Content-Encoding %.32q", encoding)
		}
		if m.Body, err = message.Decompress(m.SysFlag, m.Body, mostUnpacked); err != nil {
			return room, fmt.Errorf("unpack the body for the route's template: %w", err)
		}
		at := len(room)
		room = t.body.AppendTo(room, m)
		m.Body, m.SysFlag = slices.Clip(room[at:]), m.SysFlag&^(message.Compressed|message.CompressionMask)
	}
	// On its own, so that what is before it in room is not taken for an unfinished pair.
	room = slices.Grow(room, len(m.Properties)+1)
	at := len(room)
	room = append(room, message.AppendPropertiesIf(room[at:], m.Properties, func(name []byte) bool { return !t.without[string(name)] })...)
	for _, pair := range t.set {
		if longer := pair.AppendTo(room, m); len(longer) > len(room)+pair.emptyLen { // else it has no value
			room = longer
		}
	}
	m.Properties = slices.Clip(room[at:])
	if len(m.Properties) > message.MaxPropertiesLen {
		return room, fmt.Errorf("the route's templates make %d bytes of properties, more than %d", len(m.Properties), message.MaxPropertiesLen)
	}
	return room, nil
}
