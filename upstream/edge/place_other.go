//go:build !linux

package edge

// placeOf returns "", so every start begins a new copy.
func placeOf(string) string { return "" }
