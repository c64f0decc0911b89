// Package upstream forwards the messages of a store. A sidecar and a broker with routes each build one Router.
//
//	spool ─▶ lanes ─────▶ forward ─────────▶ rocketmq, jetstream, kafka, postgres, mqtt, http
//	         what, where  order, retries,    one driver for each protocol
//	         and when     duplicates, losses
//
// streams decides what the store keeps, and records what it has lost. deadletters keeps what an upstream rejects,
// edge what each is known to have, and routestatus reports on all of them. docs/guarantees.md says what that promises.
package upstream
