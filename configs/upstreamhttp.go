package configs

// A Header is a header of the requests to an HTTP upstream.
type Header struct {
	// Header name. Required.
	Name string `koanf:"name"`
	// Header value. Required.
	Value string `koanf:"value" secret:"true"`
}

func (k *checker) httpUpstream(key string, u Upstream) {
	if u.URL == "" {
		k.failf(key+".url", "must be given for kind http")
	}
	k.addressTemplate(key+".url", u.URL)
}
