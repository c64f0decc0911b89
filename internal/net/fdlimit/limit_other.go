//go:build !unix

package fdlimit

import "math"

// Limit returns a number that is never reached: only Unix has a limit.
func Limit() int { return math.MaxInt32 }
