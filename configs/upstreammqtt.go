package configs

import "github.com/sluicemq/sluice/internal/link"

func (k *checker) mqttUpstream(key string, u Upstream) {
	k.servers(key, u, link.MQTT)
	k.addressTemplate(key+".topic", u.Topic)
}
