package health

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

const (
	separator       = ": " // between the clauses of a chain of errors
	maxPlainClauses = 3
	maxReasonRunes  = 400
)

// An Explanation is a problem or an error as people read it. The reader derives it from the text, so it needs no
// space in a report and covers the texts of every release.
type Explanation struct {
	Sentence string `json:"sentence"`
	Detail   string `json:"detail,omitempty"` // the whole chain of errors; empty if the sentence has it all
}

var (
	// wrapper matches a clause that only says which layer has passed an error on.
	wrapper = regexp.MustCompile(`^(upstream unavailable|no answer|request not sent|request sent, outcome unknown|` +
		`(route of|call|[A-Z0-9_]+ to) \S+|NO_PERMISSION|SYSTEM_ERROR|SERVICE_NOT_AVAILABLE)$`)
	// circumstance matches a clause without which a known cause would point at the wrong host or action.
	circumstance = regexp.MustCompile(`rolled back|cannot reach|through the proxy|advertised\.listeners`)
	// advice matches the end of a clause that says what to do or what follows, unless that is inside a server's words.
	advice = regexp.MustCompile(`; \w+ [^»]*$`)
	// position matches the file and line with which a mistake in a configuration begins.
	position = regexp.MustCompile(`^\S+:\d+$`)
	// token matches a separator, or a quotation or parenthesis, inside which there is none.
	token = regexp.MustCompile(`"(\\.|[^"\\])*"|«[^»]*»?|\([^()]*\)|` + separator)
)

// Explain returns the problem as one sentence: what has failed, and the plain reason.
func (p Problem) Explain() Explanation {
	statement := clauses(p.Cause)[0]
	chain, found := strings.CutPrefix(p.Cause, statement+separator)
	if !found {
		return Explanation{Sentence: p.Line()}
	}
	reason := ExplainError(chain)
	p.Cause = statement + Because(reason.Sentence)
	return Explanation{Sentence: p.Line(), Detail: reason.Detail}
}

// At returns the problem of line i from Summarize. It has no Kind if the line only counts further problems, or
// comes from a release without problem codes.
func (l List) At(i int, line string) Problem {
	if i < min(len(l), maxListed) {
		return l[i]
	}
	return Problem{Cause: line}
}

// ExplainError returns the plain reason in a chain of errors: the outermost known cause, or else the innermost clauses.
func ExplainError(chain string) Explanation {
	reason := plainReason(clauses(chain))
	if utf8.RuneCountInString(reason) > maxReasonRunes {
		reason = fmt.Sprintf("%.*s...", maxReasonRunes, reason)
	}
	if reason == chain {
		return Explanation{Sentence: chain}
	}
	return Explanation{Sentence: reason, Detail: chain}
}

func plainReason(chain []string) string {
	var circumstances []string
	for i, clause := range chain {
		cause, known := knownCause(chain[:i+1])
		if known {
			return strings.Join(append(circumstances, cause), separator) + advice.FindString(chain[len(chain)-1])
		}
		if circumstance.MatchString(clause) || advice.MatchString(clause) {
			circumstances = append(circumstances, clause)
		}
	}
	return strings.Join(innermost(chain), separator)
}

// innermost returns a short chain, or one about a line of a file, without its wrappers. Of another it returns two
// clauses, which end with the first advice if there is any.
func innermost(chain []string) []string {
	last := len(chain) - 1
	kept := slices.DeleteFunc(slices.Clone(chain[:last]), wrapper.MatchString)
	kept = append(kept, chain[last])
	if len(kept) <= maxPlainClauses || slices.ContainsFunc(kept, position.MatchString) {
		return kept
	}
	end := slices.IndexFunc(kept, advice.MatchString)
	if end < 0 {
		end = len(kept) - 1
	}
	return kept[max(end-1, 0) : end+1]
}

// clauses splits a chain of errors. It returns at least one clause.
func clauses(chain string) (found []string) {
	start := 0
	for _, at := range token.FindAllStringIndex(chain, -1) {
		if chain[at[0]:at[1]] == separator {
			found = append(found, chain[start:at[0]])
			start = at[1]
		}
	}
	last := chain[start:]
	if strings.LastIndex(last, "«") > strings.LastIndex(last, "»") { // the chain was cut off inside a server's words
		last += "»"
	}
	return append(found, last)
}
