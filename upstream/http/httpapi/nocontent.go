package httpapi

import (
	"bytes"
	"io"
	"net/http"
)

// This file serves the APIs whose success is 204.

func acknowledgeWithoutContent(*Request) Acknowledgement {
	return Acknowledgement{Status: http.StatusNoContent}
}

// confirmWithoutContent also accepts 200 to 203 with an empty body or object, as a gateway may send them.
func confirmWithoutContent(_ *Request, resp *Response) Report {
	body, err := io.ReadAll(resp.Body)
	body = bytes.TrimSpace(body)
	switch {
	case err != nil:
		return unconfirmed(incompleteBody)
	case resp.Status > http.StatusNoContent, len(body) > 0 && string(body) != "{}":
		return unconfirmed("a success is 204 without a body").saying(body)
	}
	return Report{Outcome: Confirmed}
}
