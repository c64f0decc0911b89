package link

import (
	"crypto/tls"
	"errors"
	"net"
	"strings"
)

// Resuming returns a copy of config that resumes sessions, which saves the server's certificates in each handshake.
// It returns config itself if that is nil, has a session cache, or chooses a client certificate for each handshake:
// a resumed session would keep the old one.
func Resuming(config *tls.Config) *tls.Config {
	if config == nil || config.ClientSessionCache != nil || config.GetClientCertificate != nil {
		return config
	}
	config = config.Clone()
	config.ClientSessionCache = tls.NewLRUClientSessionCache(0)
	return config
}

// IsCertificateError reports whether either side of a TLS connection has rejected the other's certificate.
func IsCertificateError(err error) bool {
	if _, ours := errors.AsType[*tls.CertificateVerificationError](err); ours {
		return true
	}
	// The type of a received alert is not exported. TLS 1.2 has no alert for a missing certificate.
	alert, ok := errors.AsType[*net.OpError](err)
	if !ok || alert.Op != "remote error" {
		return false
	}
	text := alert.Err.Error()
	return strings.Contains(text, "certificate") || strings.Contains(text, "access denied") || strings.Contains(text, "handshake failure")
}
