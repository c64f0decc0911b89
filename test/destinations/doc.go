// Package destinations runs the manual's recipes for other systems with the real programs, through an outage. The settings
// come from the pages, with other addresses and paths. Run it with `make destinations` and `make destinations-kafka`.
package destinations
