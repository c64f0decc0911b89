package filter

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// An operand is a part that has been read.
type operand struct {
	node   int32
	at     int // byte where it begins
	height int
	sort   sort
}

// A sort says what operators take a part.
type sort int

const (
	someValue sort = iota
	constant
	property
	condition // is TRUE, FALSE or NULL
	truth     // is a constant, too
)

// add makes a part of its operands.
func (p *parser) add(n node, sort sort, first operand, others ...operand) (operand, error) {
	made := operand{node: int32(len(p.program.nodes)), at: first.at, height: first.height + 1, sort: sort}
	for _, o := range others {
		made.height = max(made.height, o.height+1)
	}
	if made.height > maxDepth {
		return made, p.fail(first.at, fmt.Sprintf("parts stand more than %d deep in one another", maxDepth))
	}
	if len(p.program.nodes) == maxNodes {
		return made, p.fail(first.at, fmt.Sprintf("more than %d operations and values", maxNodes))
	}
	p.program.nodes = append(p.program.nodes, n)
	return made, nil
}

// condition makes of a part what can be TRUE. A property is a text, never TRUE.
func (p *parser) condition(o operand) (operand, error) {
	switch o.sort {
	case condition, truth:
		return o, nil
	case property:
		if p.program.nodes[o.node].op == opField { // it can be a JSON boolean
			isTrue, err := p.add(node{op: opConstant, value: truthOf(true)}, truth, operand{at: o.at})
			if err != nil {
				return o, err
			}
			return p.add(node{op: opEqual, a: o.node, b: isTrue.node}, condition, o, isTrue)
		}
		return p.add(node{op: opCast, a: o.node}, condition, o)
	}
	return o, p.fail(o.at, "this is neither true nor false")
}

func (p *parser) unary() (operand, error) {
	if p.depth++; p.depth > maxDepth {
		return operand{}, p.fail(p.token.at, fmt.Sprintf("parts stand more than %d deep in one another", maxDepth))
	}
	defer func() { p.depth-- }()
	operator := p.token
	switch operator.kind {
	case "+", "-", "NOT":
	default:
		return p.primary()
	}
	if err := p.advance(); err != nil {
		return operand{}, err
	}
	o, err := p.unary()
	if err != nil || operator.kind == "+" {
		return o, err
	}
	if operator.kind == "NOT" {
		if o, err = p.condition(o); err == nil {
			o, err = p.not(o)
		}
	} else {
		o, err = p.add(node{op: opNegate, a: o.node}, someValue, o)
	}
	o.at = operator.at
	return o, err
}

func (p *parser) primary() (o operand, err error) {
	t := p.token
	if err := p.advance(); err != nil {
		return o, err
	}
	n, sort := node{op: opConstant}, constant
	switch t.kind {
	case "(":
		if o, err = p.or(); err == nil {
			_, err = p.expect(")")
		}
		return o, err
	case tokenName:
		n.op, sort = opProperty, property
		n.b, err = p.name(t)
	case tokenField:
		n.op, sort = opField, property
		n.b, err = p.field(t)
	case tokenText:
		n.value = value{kind: text, text: []byte(t.text)}
	case tokenInteger:
		n.value, err = p.integer(t)
	case tokenDecimal:
		n.value, err = p.decimal(t)
	case "TRUE", "FALSE":
		n.value, sort = truthOf(t.kind == "TRUE"), truth
	case "NULL":
		sort = truth
	default:
		return o, p.fail(t.at, "want a property, a text, a number or an expression in parentheses here")
	}
	if err != nil {
		return o, err
	}
	return p.add(n, sort, operand{at: t.at})
}

// name gives a property its number.
func (p *parser) name(t token) (int32, error) {
	for i, name := range p.program.names {
		if name == t.text {
			return int32(i), nil
		}
	}
	if len(p.program.names) == maxNames {
		return 0, p.fail(t.at, fmt.Sprintf("more than %d different properties", maxNames))
	}
	p.program.names = append(p.program.names, t.text)
	return int32(len(p.program.names) - 1), nil
}

func (p *parser) integer(t token) (value, error) {
	n, err := strconv.ParseInt(strings.TrimRight(t.text, "lL"), 10, 64)
	if err != nil {
		return value{}, p.fail(t.at, "this integer has more than 64 bits")
	}
	if n <= math.MaxInt32 {
		return value{kind: integer, number: n}, nil
	}
	return value{kind: long, number: n}, nil
}

func (p *parser) decimal(t token) (value, error) {
	f, err := strconv.ParseFloat(t.text, 64)
	if err != nil {
		return value{}, p.fail(t.at, "this number is too large")
	}
	return floatValue(f), nil
}
