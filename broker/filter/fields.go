package filter

import (
	"slices"

	"github.com/sluicemq/sluice/internal/props/bodyfield"
)

// This file has what a route's filter can do beyond a consumer's, which must behave as on Apache's broker.

// ParseWithFields is Parse for an expression in which body.PATH names a field of a JSON body.
func ParseWithFields(sql string) (*Program, error) { return parse(lexer{sql: sql, fields: true}) }

// ReadsBody reports whether the expression names a field.
func (p *Program) ReadsBody() bool { return len(p.paths) > 0 }

// MatchWithBody is Match for an expression that may name fields.
func (p *Program) MatchWithBody(properties []byte, body bodyfield.Body) bool {
	if !p.ReadsBody() {
		return p.Match(properties)
	}
	var values [bodyfield.MaxPaths]bodyfield.Value
	body.Read(p.paths, values[:len(p.paths)])
	return p.evaluateWith(properties, values[:]) == yes
}

// field returns the number of a field.
func (p *parser) field(t token) (int32, error) {
	path := bodyfield.Path(t.text[len(bodyfield.Prefix):])
	if i := slices.Index(p.program.paths, path); i >= 0 {
		return int32(i), nil
	}
	if len(p.program.paths) == bodyfield.MaxPaths {
		return 0, p.fail(t.at, "too many different fields")
	}
	p.program.paths = append(p.program.paths, path)
	return int32(len(p.program.paths) - 1), nil
}

// fieldValue returns a JSON number as a number, and any other value but null as a text.
func fieldValue(f bodyfield.Value) value {
	if f.IsNull() {
		return value{}
	}
	v := value{kind: text, text: f.Text()}
	if f.IsNumber() {
		v = v.decimal()
	}
	v.field = true
	return v
}

// decimal reads a text as a number, and keeps the text. An integer keeps all its 64 bits.
func (v *value) decimal() value {
	if v.kind != text {
		return *v
	}
	number := v.as(long)
	if number.kind == failed {
		number = v.as(double)
	}
	if number.kind == double && number.float() == 0 { // -0 is not less than 0
		number = floatValue(0)
	}
	number.text = v.text
	return number
}

// compareField is compare where an operand is a field. A text is no number only if it is not a decimal either. The
// result is then NULL, so that one field of an unexpected type does not void the other conditions.
func (n *node) compareField(a, b value) verdict {
	switch {
	case a.kind == boolean: // only a text on the left is read as TRUE or FALSE
		a, b = b, a
	case n.op != opEqual || a.isNumber() || b.isNumber():
		a, b = a.decimal(), b.decimal()
	}
	if result := n.compare(&a, &b); result != invalid {
		return result
	}
	return unknown
}
