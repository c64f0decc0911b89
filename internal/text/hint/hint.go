// Package hint finds the known word that a mistyped one stands for. It gives no hint rather than a doubtful one.
package hint

import "strings"

// Nearest returns the candidate of which word is a misspelling, or "" if there is none or several are equally near.
//
// Case and the separators - and _ do not count. A misspelling is one slip away: a letter missing, added, wrong, or swapped
// with its neighbor. From nine letters on it may have two. Short words are too alike for more: up to four letters a wrong
// one makes another word, as in "host" and "post", and below three any slip does.
func Nearest(word string, candidates []string) string {
	word = Fold(word)
	best, least := "", maxSlips+1
	for _, candidate := range candidates {
		switch n, ok := slips(word, Fold(candidate)); {
		case !ok:
		case n < least:
			best, least = candidate, n
		case n == least && candidate != best:
			best = ""
		}
	}
	return best
}

// Fold returns a word in lower case and without separators, so that maxBytes, max-bytes and MAX_BYTES are equal.
func Fold(word string) string {
	return strings.ToLower(strings.ReplaceAll(strings.ReplaceAll(word, "_", ""), "-", ""))
}

const maxSlips = 2

// slips returns the distance between two words, and whether it is small enough for a misspelling.
func slips(a, b string) (int, bool) {
	short, long := min(len(a), len(b)), max(len(a), len(b))
	if long-short > maxSlips {
		return 0, false
	}
	allowed, wrongLetter := 1, 1
	switch {
	case short < 3:
		allowed = 0
	case long <= 4:
		wrongLetter = 2
	case short >= 9:
		allowed, wrongLetter = maxSlips, maxSlips // two wrong letters turn max into min
	}
	n := distance(a, b, wrongLetter)
	return n, n <= allowed
}

// distance returns the optimal string alignment distance in bytes, with the given cost of a substitution.
func distance(a, b string, substitution int) int {
	before, above, row := make([]int, len(b)+1), make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		before, above, row = above, row, before
		row[0] = i + 1
		for j := range len(b) {
			cost := substitution
			if a[i] == b[j] {
				cost = 0
			}
			row[j+1] = min(above[j+1]+1, row[j]+1, above[j]+cost)
			if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] {
				row[j+1] = min(row[j+1], before[j-1]+1)
			}
		}
	}
	return row[len(b)]
}
