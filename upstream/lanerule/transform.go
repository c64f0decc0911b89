package lanerule

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/template"
)

// mostUnpacked bounds a compressed body that a template needs unpacked, in bytes.
const mostUnpacked = 4 << 20

// maxSharedBody is the largest body that shares memory with other parts, and so is copied whenever that grows.
const maxSharedBody = 256 << 10

// A Transform changes properties and body of the messages that a rule forwards.
type Transform struct {
	without map[string]bool // properties that are removed, or set anew
	set     []pairTemplate
	body    template.Template
	paths   []bodyfield.Path // that the templates name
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
	if err := t.addPaths(t.body); err != nil {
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
	return cmp.Or(t.addPaths(value), t.takeOff(name))
}

func (t *Transform) addPaths(from template.Template) error {
	t.paths = append(t.paths, from.BodyPaths()...)
	slices.Sort(t.paths)
	t.paths = slices.Compact(t.paths)
	if len(t.paths) > bodyfield.MaxPaths {
		return fmt.Errorf("the route's templates name more than %d fields", bodyfield.MaxPaths)
	}
	return nil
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

// ErrNoMemory is the error of Apply if its caller has no memory for the body at present.
var ErrNoMemory = errors.New("no memory for the output of the route's template")

// Apply changes m, whose new parts are appended to room unless they are large. Before it makes a body, it asks reserve for
// that many bytes, unless reserve is nil. Each error but ErrNoMemory is permanent for the message.
func (t *Transform) Apply(room []byte, m *message.Message, reserve func(size int) bool) (_ []byte, err error) {
	fields := template.BodyFields{Paths: t.paths}
	if len(t.paths) > 0 {
		fields.Values = make([]bodyfield.Value, len(t.paths))
		bodyfield.Of(m).Read(fields.Paths, fields.Values)
	}
	if _, ready := message.Property(m.Properties, httpprops.Leftover); t.body != nil && !ready {
		if room, err = t.applyBody(room, m, fields, reserve); err != nil {
			return room, err
		}
	}
	// On its own, so that what is before it in room is not taken for an unfinished pair.
	room = slices.Grow(room, len(m.Properties)+1)
	at := len(room)
	room = append(room, message.AppendPropertiesIf(room[at:], m.Properties, func(name []byte) bool { return !t.without[string(name)] })...)
	for _, pair := range t.set {
		size := pair.Size(m, fields, message.MaxPropertiesLen)
		if size == pair.emptyLen { // it has no value
			continue
		}
		if len(room)-at+size > message.MaxPropertiesLen {
			return room[:at], errLongProperties
		}
		end := len(room)
		room = pair.AppendTo(room, m, fields)
		if len(t.paths) > 0 && bytes.ContainsAny(room[end+pair.emptyLen-1:len(room)-1], "\x01\x02") { // a field must not add properties
			room = room[:end]
		}
	}
	m.Properties = slices.Clip(room[at:])
	if len(m.Properties) > message.MaxPropertiesLen {
		return room[:at], errLongProperties
	}
	return room, nil
}

var errLongProperties = fmt.Errorf("the route's templates make more than %d bytes of properties", message.MaxPropertiesLen)

func (t *Transform) applyBody(room []byte, m *message.Message, fields template.BodyFields, reserve func(size int) bool) (_ []byte, err error) {
	if encoding, ok := message.Property(m.Properties, httpprops.ContentEncoding); ok {
		return room, fmt.Errorf("the route's body template cannot take a body with Content-Encoding %.32q", encoding)
	}
	if m.Body, err = message.Decompress(m.SysFlag, m.Body, mostUnpacked); err != nil {
		return room, fmt.Errorf("unpack the body for the route's template: %w", err)
	}
	m.SysFlag &^= message.Compressed | message.CompressionMask
	switch size := t.body.Size(m, fields, template.MaxBody); {
	case size > template.MaxBody:
		return room, fmt.Errorf("the route's body template makes more than %d MiB of this body of %d bytes", template.MaxBody>>20, len(m.Body))
	case reserve != nil && !reserve(size):
		return room, ErrNoMemory
	case size > maxSharedBody:
		var body []byte
		membudget.Allocate(size, func() { body = make([]byte, 0, size) })
		m.Body = t.body.AppendTo(body, m, fields)
	default:
		at := len(room)
		room = t.body.AppendTo(room, m, fields)
		m.Body = slices.Clip(room[at:])
	}
	return room, nil
}
