// Package destinations runs the recipes of docs/destinations.md with the real programs, through an outage. The settings
// come from the page, with other addresses and paths. Run it with `make destinations` and `make destinations-kafka`.
package destinations
