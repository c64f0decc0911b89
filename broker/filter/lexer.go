package filter

import (
	"strings"
	"unicode/utf8"

	"github.com/sluicemq/sluice/internal/props/bodyfield"
)

// A tokenKind is what a token is; keywords and operators are their own kind.
type tokenKind string

const (
	tokenEnd     tokenKind = "the end"
	tokenName    tokenKind = "a property"
	tokenField   tokenKind = "a field"
	tokenText    tokenKind = "a text"
	tokenInteger tokenKind = "an integer"
	tokenDecimal tokenKind = "a decimal number"
)

// keywords may be written in any case.
var keywords = map[string]bool{
	"NOT": true, "AND": true, "OR": true, "BETWEEN": true, "IN": true, "TRUE": true, "FALSE": true, "NULL": true, "IS": true,
	"CONTAINS": true, "STARTSWITH": true, "ENDSWITH": true,
}

// operators, those first that others begin with.
var operators = [...]string{"<>", "<=", ">=", "<", ">", "=", "(", ")", ",", "+", "-"}

type token struct {
	kind tokenKind
	at   int    // byte where it begins
	text string // as written; of a text, what stands between the quotes
}

// A lexer cuts an expression into tokens.
type lexer struct {
	sql    string
	at     int
	fields bool // body.PATH is a token
}

func (l *lexer) next() (token, error) {
	if err := l.skip(); err != nil {
		return token{}, err
	}
	t := token{at: l.at}
	rest := l.sql[l.at:]
	switch {
	case rest == "":
		t.kind = tokenEnd
		return t, nil
	case l.fields && strings.HasPrefix(rest, bodyfield.Prefix):
		path := bodyfield.LeadingPath(rest[len(bodyfield.Prefix):])
		t.kind, t.text = tokenField, bodyfield.Prefix+string(path)
		l.at += len(t.text)
		if path == "" || strings.HasPrefix(l.sql[l.at:], "[") {
			return t, l.fail(t.at, "want a field such as body.probes.0.celsius")
		}
		return t, nil
	case isLetter(rest[0]):
		t.text = rest[:span(rest, func(c byte) bool { return isLetter(c) || isDigit(c) })]
		t.kind = tokenName
		if word := strings.ToUpper(t.text); keywords[word] {
			t.kind = tokenKind(word)
		}
		l.at += len(t.text)
		return t, nil
	case isDigit(rest[0]), len(rest) > 1 && rest[0] == '.' && isDigit(rest[1]):
		t.text, t.kind = number(rest)
		l.at += len(t.text)
		return t, nil
	case rest[0] == '\'':
		return l.quoted()
	}
	for _, operator := range operators {
		if strings.HasPrefix(rest, operator) {
			l.at += len(operator)
			t.kind, t.text = tokenKind(operator), operator
			return t, nil
		}
	}
	return t, l.fail(l.at, "no part of an expression begins like this")
}

// skip passes white space and comments.
func (l *lexer) skip() error {
	for {
		l.at += span(l.sql[l.at:], func(c byte) bool { return strings.IndexByte(" \t\n\r\f", c) >= 0 })
		switch rest := l.sql[l.at:]; {
		case strings.HasPrefix(rest, "--"):
			l.at += span(rest, func(c byte) bool { return c != '\n' && c != '\r' })
		case strings.HasPrefix(rest, "/*"):
			end := strings.Index(rest[2:], "*/")
			if end < 0 {
				return l.fail(l.at, "this comment has no end")
			}
			l.at += 2 + end + 2
		default:
			return nil
		}
	}
}

// number cuts the number that s begins with.
func number(s string) (string, tokenKind) {
	n, kind := span(s, isDigit), tokenInteger
	if n < len(s) && s[n] == '.' {
		n, kind = n+1, tokenDecimal
		n += span(s[n:], isDigit)
	}
	if e := exponent(s[n:]); e > 0 {
		return s[:n+e], tokenDecimal
	}
	if kind == tokenInteger {
		if s[0] == '0' {
			n = 1
		}
		if n < len(s) && (s[n] == 'l' || s[n] == 'L') {
			n++
		}
	}
	return s[:n], kind
}

// exponent is the length of the exponent that s begins with.
func exponent[T string | []byte](s T) int {
	if len(s) < 2 || s[0]|0x20 != 'e' {
		return 0
	}
	n := 1
	if s[1] == '+' || s[1] == '-' {
		n = 2
	}
	if digits := span(s[n:], isDigit); digits > 0 {
		return n + digits
	}
	return 0
}

// quoted cuts a text; two quotes in it stand for one.
func (l *lexer) quoted() (token, error) {
	t := token{kind: tokenText, at: l.at}
	for at := l.at + 1; at < len(l.sql); at++ {
		if l.sql[at] != '\'' {
			continue
		}
		if at+1 < len(l.sql) && l.sql[at+1] == '\'' {
			at++
			continue
		}
		t.text = strings.ReplaceAll(l.sql[l.at+1:at], "''", "'")
		l.at = at + 1
		return t, nil
	}
	return t, l.fail(l.at, "this text has no closing quote")
}

// span counts how many bytes s begins with that are so.
func span[T string | []byte](s T, so func(byte) bool) int {
	for i := range len(s) {
		if !so(s[i]) {
			return i
		}
	}
	return len(s)
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func isLetter(c byte) bool { return 'a' <= c|0x20 && c|0x20 <= 'z' || c == '_' || c == '$' }

// fail says what is wrong with the expression, and where.
func (l *lexer) fail(at int, reason string) error {
	const shown = 24
	rest := l.sql[at:]
	if len(rest) > shown {
		rest = rest[:shown]
		for !utf8.ValidString(rest) && len(rest) > shown-utf8.UTFMax {
			rest = rest[:len(rest)-1]
		}
		rest += "..."
	}
	return &SyntaxError{Character: utf8.RuneCountInString(l.sql[:at]) + 1, Near: rest, Reason: reason}
}
