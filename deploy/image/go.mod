module github.com/sluicemq/sluice/deploy/image

go 1.27.0

require (
	github.com/distribution/reference v0.7.0
	github.com/opencontainers/go-digest v1.0.0
	github.com/opencontainers/image-spec v1.1.1
	golang.org/x/crypto/x509roots/fallback v0.0.0-20261222204925-9fdfd382df7f
)
