package node

import (
	"crypto/tls"
	"log/slog"
	"net/http"
	"time"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/upstream"
)

func (n *Node) newHTTP(u configs.Upstream, tlsConfig *tls.Config, log *slog.Logger) (upstream.Sender, error) {
	headers := http.Header{}
	for _, h := range u.Headers {
		headers.Add(h.Name, h.Value)
	}
	return upstream.NewHTTP(upstream.HTTPOptions{
		URL: u.URL, User: u.User, Password: u.Password, Token: u.Token, Headers: headers, Lines: u.Format == configs.FormatLines,
		Gzip: u.ContentEncoding, TLS: tlsConfig, MaxBatchBytes: int(u.Batch.Bytes), Timeout: time.Duration(u.Timeout),
		Network: n.options.Network, Logger: log,
	})
}
