// Package console tests the web console in Chromium: make console.
package console
