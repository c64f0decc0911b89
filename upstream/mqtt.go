package upstream

import "github.com/sluicemq/sluice/upstream/mqtt"

// MQTTOptions configure NewMQTT.
type MQTTOptions = mqtt.Options

// NewMQTT returns a sender that publishes to an MQTT 3.1.1 or 5 server, at least once. It opens no connection.
func NewMQTT(o MQTTOptions) (Pipeliner, error) { return wrap(mqtt.New(o)) }
