package filter

import (
	"bytes"
	"unsafe"

	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/protocol/message"
)

// A Program is a compiled SQL92 expression. It never changes and may be used by many
// goroutines at once.
type Program struct {
	nodes []node
	root  int32
	names []string // of the properties that it looks at
	paths []bodyfield.Path
}

// size is about how many bytes a program takes that was made of so much text.
func (p *Program) size(text int) int { return len(p.nodes)*int(unsafe.Sizeof(node{})) + 4*text }

// A node is one operation; its operands are other nodes.
type node struct {
	op    op
	not   bool  // the opposite of an opIn, opContains …
	a, b  int32 // operands; b of an opProperty or opField is its number
	next  int32 // the next operand of an opAnd or opOr, 0 after the last
	value value // of an opConstant, or what to look for
	list  map[string]struct{}
}

type op uint8

const (
	opConstant op = iota
	opProperty
	opField
	opCast // of a property, which is a text and so never TRUE
	opNegate
	opNot
	opAnd
	opOr
	opIsNull
	opEqual
	opGreater
	opGreaterEqual
	opLess
	opLessEqual
	opIn
	opContains
	opStartsWith
	opEndsWith
)

// An evaluation is a Program with the properties of one message.
type evaluation struct {
	*Program
	properties []byte
	fields     []bodyfield.Value
	found      [maxNames]struct{ from, to uint16 } // of values in properties
}

// A verdict is what a condition is for one message.
type verdict uint8

const (
	unknown verdict = iota // NULL
	invalid                // it cannot be told: a text is not the number that it is compared with
	no
	yes
)

func verdictOf(b bool) verdict {
	if b {
		return yes
	}
	return no
}

// Match tells whether the expression is TRUE for a message with an encoded properties
// text. It allocates nothing, but for numbers of more than 32 characters.
func (p *Program) Match(properties []byte) bool { return p.evaluate(properties) == yes }

func (p *Program) evaluate(properties []byte) verdict { return p.evaluateWith(properties, nil) }

func (p *Program) evaluateWith(properties []byte, fields []bodyfield.Value) verdict {
	if len(properties) > message.MaxPropertiesLen {
		return invalid
	}
	e := evaluation{Program: p, properties: properties, fields: fields}
	e.find()
	return e.condition(p.root)
}

// find looks up all properties at once. The last one of a name counts, and one
// without a value is none.
func (e *evaluation) find() {
	const nameSeparator, pairSeparator = 0x01, 0x02
	for from := 0; from < len(e.properties); {
		pair := e.properties[from:]
		if i := bytes.IndexByte(pair, pairSeparator); i >= 0 {
			pair = pair[:i]
		}
		for i, name := range e.names {
			if n := len(name); len(pair) > n+1 && pair[n] == nameSeparator && string(pair[:n]) == name {
				e.found[i].from, e.found[i].to = uint16(from+n+1), uint16(from+len(pair))
				break
			}
		}
		from += len(pair) + 1
	}
}

// condition evaluates a node that is TRUE, FALSE or NULL. What is invalid makes all
// invalid that needs it.
func (e *evaluation) condition(index int32) verdict {
	n := &e.nodes[index]
	switch n.op {
	case opAnd:
		return e.all(n, no, yes)
	case opOr:
		return e.all(n, yes, no)
	case opNot:
		switch v := e.condition(n.a); v {
		case no, yes:
			return no + yes - v
		default:
			return v
		}
	case opConstant:
		return n.value.verdict()
	}
	if n.op >= opContains && len(n.value.text) == 0 {
		return no
	}
	a := e.value(n.a)
	if a.kind == failed {
		return invalid
	}
	switch n.op {
	case opCast, opIn:
		if a.kind == null {
			return unknown
		}
		_, in := n.list[string(a.text)]
		return verdictOf(in != n.not)
	case opIsNull:
		return verdictOf(a.kind == null)
	case opContains, opStartsWith, opEndsWith:
		return verdictOf(a.kind == text && n.hasPart(a.text) != n.not)
	}
	b := e.value(n.b)
	if b.kind == failed {
		return invalid
	}
	if a.field || b.field {
		return n.compareField(a, b)
	}
	return n.compare(&a, &b)
}

// all goes through the operands of AND or OR until one decides.
func (e *evaluation) all(n *node, decisive, result verdict) verdict {
	for i := n.a; ; i = e.nodes[i].next {
		switch v := e.condition(i); v {
		case invalid, decisive:
			return v
		case unknown:
			result = v
		}
		if e.nodes[i].next == 0 {
			return result
		}
	}
}

// value evaluates a node that is compared with another.
func (e *evaluation) value(index int32) value {
	n := &e.nodes[index]
	switch n.op {
	case opConstant:
		return n.value
	case opProperty:
		if found := e.found[n.b]; found.to > 0 {
			return value{kind: text, text: e.properties[found.from:found.to]}
		}
		return value{}
	case opField:
		return fieldValue(e.fields[n.b])
	case opNegate:
		v := e.value(n.a)
		return v.negated()
	}
	switch e.condition(index) {
	case invalid:
		return value{kind: failed}
	case no:
		return truthOf(false)
	case yes:
		return truthOf(true)
	}
	return value{}
}

func (n *node) hasPart(s []byte) bool {
	switch n.op {
	case opContains:
		return bytes.Contains(s, n.value.text)
	case opStartsWith:
		return bytes.HasPrefix(s, n.value.text)
	}
	return bytes.HasSuffix(s, n.value.text)
}

// compare applies an operator of equality or order. Two that are both not there are
// equal, and what is there differs from what is not.
func (n *node) compare(a, b *value) verdict {
	switch {
	case n.op == opEqual && b.kind == null:
		return verdictOf(a.kind == null)
	case a.kind == null || b.kind == null:
		return unknown
	}
	if n.op != opEqual && a.kind == text && b.kind == text { // texts have no order; numbers in them have
		x, y := a.as(double), b.as(double)
		a, b = &x, &y
	}
	order, ok := compare(a, b)
	if !ok {
		return invalid
	}
	switch n.op {
	case opGreater:
		return verdictOf(order > 0)
	case opGreaterEqual:
		return verdictOf(order >= 0)
	case opLess:
		return verdictOf(order < 0)
	case opLessEqual:
		return verdictOf(order <= 0)
	}
	return verdictOf(order == 0)
}
