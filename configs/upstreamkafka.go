package configs

import (
	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/upstream/template"
)

func (k *checker) kafka(key string, u Upstream) {
	k.servers(key, u, link.Kafka)
	if (u.User != "") != u.hasPassword() {
		k.failf(key+".user", "want both user and password, or neither")
	}
	switch {
	case u.Token != "" && u.User != "":
		k.failf(key+".token", "want either a token or a user")
	case u.SASL == "oauthbearer":
		if u.Token == "" {
			k.failf(key+".sasl", "oauthbearer needs a token")
		}
	case u.Token != "" && !u.TLS.Enabled && !encryptedURL.MatchString(u.URL):
		k.failf(key+".token", "needs TLS; to send it unencrypted, set sasl: oauthbearer")
	case u.User == "" && u.SASL != "auto":
		k.failf(key+".sasl", "has no effect without user and password")
	}
	if t := k.addressTemplate(key+".topic", u.Topic); t != nil {
		if err := template.CheckKafkaTopic(t.Example()); err != nil {
			k.failf(key+".topic", "%s", err)
		}
	}
}

// servers checks the url of an upstream that takes a list of servers.
func (k *checker) servers(key string, u Upstream, p link.Protocol) {
	if u.URL == "" {
		k.failf(key+".url", "must be given for kind %s, such as %s", u.Kind, p.Example)
	} else if _, err := p.ParseServers(u.URL); err != nil {
		k.failf(key+".url", "%s", err)
	}
}

// addressTemplate returns nil for an empty or invalid text.
func (k *checker) addressTemplate(key, text string) template.Template {
	t, err := template.ParseAddress(text)
	if err != nil {
		k.failf(key, "%s", err)
	}
	return t
}
