// Package relay tests sidecars that pass on the messages of others: downlinks with a pattern, the origin of a
// message, and the example of Kafka or JetStream behind a core.
package relay
