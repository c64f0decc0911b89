package console

import (
	"mime"
	"net/http"
	"slices"
	"strconv"

	"github.com/sluicemq/sluice/protocol/message"
)

// maxUnpacked bounds the memory of a download that is decompressed.
const maxUnpacked = 16 << 20

// An attachment is a response that a browser saves as a file, and never renders.
type attachment struct {
	name string
	data []byte
}

// attachmentOf returns a copy of a body. One that is damaged or too large to decompress stays as stored, and its name says so.
func attachmentOf(name string, flag message.SysFlag, body []byte) attachment {
	if flag&message.Compressed == 0 {
		return attachment{name + ".bin", slices.Clone(body)}
	}
	plain, err := message.Decompress(flag, body, maxUnpacked)
	if err != nil {
		return attachment{name + ".compressed", slices.Clone(body)}
	}
	return attachment{name + ".bin", plain}
}

func (a attachment) write(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": a.name}))
	w.Header().Set("Content-Length", strconv.Itoa(len(a.data))) // so that a browser notices a download that breaks off
	_, _ = w.Write(a.data)                                      // fails when the client has gone
}
