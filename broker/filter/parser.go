package filter

import "fmt"

// Bounds of an expression: what one costs to keep and to evaluate is the broker's,
// whoever wrote it.
const (
	maxText  = 32 << 10 // bytes
	maxNodes = 4 << 10
	maxDepth = 64 // of what stands inside of something else
	maxNames = 64 // different properties
)

// A SyntaxError says where an expression cannot be understood.
type SyntaxError struct {
	Character int    // 1 is the first
	Near      string // what stands there
	Reason    string
}

// Error is one line for whoever wrote the expression.
func (e *SyntaxError) Error() string {
	if e.Near == "" {
		return fmt.Sprintf("SQL92 expression, at its end (character %d): %s", e.Character, e.Reason)
	}
	return fmt.Sprintf("SQL92 expression, character %d, at %q: %s", e.Character, e.Near, e.Reason)
}

// A parser turns an expression into the nodes of a Program. Its methods are the
// grammar, from what binds least to what binds most, as Apache's:
//
//	or         = and { OR and }
//	and        = equality { AND equality }
//	equality   = comparison { ( "=" | "<>" ) comparison | IS [ NOT ] NULL }
//	comparison = unary { ( ">" | ">=" | "<" | "<=" ) unary | [ NOT ] range }
//	range      = BETWEEN unary AND unary | IN "(" text { "," text } ")"
//	           | ( CONTAINS | STARTSWITH | ENDSWITH ) text
//	unary      = ( "+" | "-" | NOT ) unary | primary
//	primary    = text | number | TRUE | FALSE | NULL | name | "(" or ")"
type parser struct {
	lexer
	token   token // the next one
	program *Program
	depth   int // of unary within unary
}

// Parse compiles an SQL92 expression. The error is a *SyntaxError.
func Parse(sql string) (*Program, error) { return parse(lexer{sql: sql}) }

func parse(l lexer) (*Program, error) {
	sql := l.sql
	p := parser{lexer: l, program: &Program{}}
	if len(sql) > maxText {
		return nil, p.fail(maxText, fmt.Sprintf("it has %d bytes, at most %d are allowed", len(sql), maxText))
	}
	if err := p.advance(); err != nil {
		return nil, err
	}
	whole, err := p.or()
	if err == nil {
		whole, err = p.condition(whole)
	}
	if err != nil {
		return nil, err
	}
	if p.token.kind != tokenEnd {
		return nil, p.fail(p.token.at, "the expression is complete before this")
	}
	p.program.root = whole.node
	return p.program, nil
}

func (p *parser) advance() (err error) {
	p.token, err = p.next()
	return err
}

// accept takes the next token if it is of a kind.
func (p *parser) accept(kind tokenKind) (bool, error) {
	if p.token.kind != kind {
		return false, nil
	}
	return true, p.advance()
}

func (p *parser) expect(kind tokenKind) (token, error) {
	t := p.token
	if t.kind != kind {
		return t, p.fail(t.at, fmt.Sprintf("want %s here", kind))
	}
	return t, p.advance()
}

func (p *parser) or() (operand, error) { return p.all("OR", opOr, p.and) }

func (p *parser) and() (operand, error) { return p.all("AND", opAnd, p.equality) }

// all reads conditions with one operator between them into one node: a chain of any
// length is not deep.
func (p *parser) all(between tokenKind, op op, read func() (operand, error)) (operand, error) {
	first, err := read()
	if err != nil || p.token.kind != between {
		return first, err
	}
	if first, err = p.condition(first); err != nil {
		return first, err
	}
	last, height := first, first.height
	for {
		if more, err := p.accept(between); err != nil || !more {
			first.height = height
			if err != nil {
				return first, err
			}
			return p.add(node{op: op, a: first.node}, condition, first)
		}
		o, err := read()
		if err == nil {
			o, err = p.condition(o)
		}
		if err != nil {
			return o, err
		}
		p.program.nodes[last.node].next = o.node
		last, height = o, max(height, o.height)
	}
}

func (p *parser) equality() (operand, error) {
	left, err := p.comparison()
	for err == nil {
		operator := p.token
		switch operator.kind {
		case "=", "<>":
			left, err = p.equal(left, operator)
		case "IS":
			left, err = p.isNull(left)
		default:
			return left, nil
		}
	}
	return left, err
}

func (p *parser) equal(left operand, operator token) (operand, error) {
	if err := p.advance(); err != nil {
		return left, err
	}
	right, err := p.comparison()
	if err != nil {
		return right, err
	}
	for _, side := range []operand{left, right} {
		if p.isConstant(side) && p.program.nodes[side.node].value.kind == null {
			return left, p.fail(side.at, "nothing equals NULL; ask with IS NULL")
		}
	}
	if left.sort == truth && right.sort == constant {
		return left, p.fail(right.at, "TRUE and FALSE cannot be compared with this")
	}
	made, err := p.add(node{op: opEqual, a: left.node, b: right.node}, condition, left, right)
	if err == nil && operator.kind == "<>" {
		made, err = p.not(made)
	}
	return made, err
}

func (p *parser) isConstant(o operand) bool { return o.sort == constant || o.sort == truth }

func (p *parser) not(o operand) (operand, error) {
	return p.add(node{op: opNot, a: o.node}, condition, o)
}

func (p *parser) isNull(left operand) (operand, error) {
	if err := p.advance(); err != nil {
		return left, err
	}
	not, err := p.accept("NOT")
	if err == nil {
		_, err = p.expect("NULL")
	}
	if err != nil {
		return left, err
	}
	made, err := p.add(node{op: opIsNull, a: left.node}, condition, left)
	if err == nil && not {
		made, err = p.not(made)
	}
	return made, err
}

func (p *parser) comparison() (operand, error) {
	left, err := p.unary()
	for err == nil {
		operator := p.token
		switch operator.kind {
		case ">", ">=", "<", "<=":
			if err = p.advance(); err != nil {
				return left, err
			}
			var right operand
			if right, err = p.unary(); err == nil {
				left, err = p.order(left, right, orders[operator.kind])
			}
		case "NOT", "BETWEEN", "IN", "CONTAINS", "STARTSWITH", "ENDSWITH":
			left, err = p.within(left)
		default:
			return left, nil
		}
	}
	return left, err
}

var orders = map[tokenKind]op{">": opGreater, ">=": opGreaterEqual, "<": opLess, "<=": opLessEqual}

func (p *parser) order(left, right operand, op op) (operand, error) {
	for _, side := range []operand{left, right} {
		if side.sort == condition || p.isConstant(side) && !p.program.nodes[side.node].value.isNumber() {
			return left, p.fail(side.at, "this has no order; only numbers and properties can be compared so")
		}
	}
	return p.add(node{op: op, a: left.node, b: right.node}, condition, left, right)
}

func (p *parser) within(left operand) (operand, error) {
	not, err := p.accept("NOT")
	if err != nil {
		return left, err
	}
	operator := p.token
	if err := p.advance(); err != nil {
		return left, err
	}
	switch operator.kind {
	case "BETWEEN":
		return p.between(left, not)
	case "IN":
		return p.in(left, not)
	case "CONTAINS", "STARTSWITH", "ENDSWITH":
		t, err := p.expect(tokenText)
		if err != nil {
			return left, err
		}
		n := node{op: partOps[operator.kind], a: left.node, not: not, value: value{kind: text, text: []byte(t.text)}}
		return p.add(n, condition, left)
	}
	return left, p.fail(operator.at, "want BETWEEN, IN, CONTAINS, STARTSWITH or ENDSWITH after NOT")
}

var partOps = map[tokenKind]op{"CONTAINS": opContains, "STARTSWITH": opStartsWith, "ENDSWITH": opEndsWith}

func (p *parser) between(left operand, not bool) (made operand, err error) {
	low, err := p.unary()
	if err == nil {
		_, err = p.expect("AND")
	}
	if err != nil {
		return low, err
	}
	high, err := p.unary()
	if err != nil {
		return high, err
	}
	all, least, most := opAnd, opGreaterEqual, opLessEqual
	if not {
		all, least, most = opOr, opLess, opGreater
	}
	from, err := p.order(left, low, least)
	if err != nil {
		return from, err
	}
	to, err := p.order(left, high, most)
	if err != nil {
		return to, err
	}
	if !not && low.sort == constant && high.sort == constant {
		l, h := &p.program.nodes[low.node].value, &p.program.nodes[high.node].value
		if order, _ := compare(l, h); order > 0 {
			return left, p.fail(low.at, "nothing is between a number and a smaller one")
		}
	}
	p.program.nodes[from.node].next = to.node
	return p.add(node{op: all, a: from.node}, condition, from, to)
}

func (p *parser) in(left operand, not bool) (operand, error) {
	if left.sort != property {
		return left, p.fail(left.at, "only a property can be IN a list")
	}
	if _, err := p.expect("("); err != nil {
		return left, err
	}
	list := map[string]struct{}{}
	for {
		t, err := p.expect(tokenText)
		if err != nil {
			return left, err
		}
		list[t.text] = struct{}{}
		if more, err := p.accept(","); err != nil {
			return left, err
		} else if !more {
			break
		}
	}
	if _, err := p.expect(")"); err != nil {
		return left, err
	}
	return p.add(node{op: opIn, a: left.node, not: not, list: list}, condition, left)
}
