// Package clock owns time on a host that may boot with a wrong date, be switched off, or have its clock set at any moment.
//
//   - Boot and Uptime are the monotonic clock that the processes of one boot share. Durations within a boot use nothing else.
//   - A Clock watches the wall clock. It notices each step, and weighs what the kernel, replicas and upstreams say the time is.
//   - A Stopwatch measures across restarts, reboots and fail-overs. Its owner saves its State in its own file.
//   - A Timeline is a Stopwatch that tells the ages of the records in a log.
//
// Only wall clocks can tell how long a host was off, so an Age has several values. What cannot be undone goes by Age.Certain.
package clock
