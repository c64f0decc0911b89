// Package memory checks the peak anonymous memory of the sluice binary under loads that would
// exhaust a small host without back-pressure. Its tests have the build tag "system".
package memory
