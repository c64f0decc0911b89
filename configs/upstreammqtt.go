package configs

import (
	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/props/mqttprops"
)

func (k *checker) mqttUpstream(key string, u Upstream) {
	k.servers(key, u, link.MQTT)
	if t := k.addressTemplate(key+".topic", u.Topic); t != nil {
		if err := mqttprops.CheckTopic(t.Example()); err != nil {
			k.failf(key+".topic", "%s", err)
		}
	}
	for _, text := range [...][2]string{{"client_id", u.ClientID}, {"user", u.User}} {
		if !mqttprops.Plain(text[1]) || len(text[1]) > mqttprops.MaxString {
			k.failf(key+"."+text[0], "want at most %d bytes of UTF-8 without control characters", mqttprops.MaxString)
		}
	}
	if u.User == "" && u.hasPassword() && u.MQTTVersion != "5" {
		k.failf(key+".password", "needs a user, unless mqtt_version is 5")
	}
}
