package ingest

import "github.com/sluicemq/sluice/broker"

// Outside a test, naming the type would make every build of this package compile the generic types of all its fields.
var _ markingEngine = (*broker.Broker)(nil)
