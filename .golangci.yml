version: "2"
linters:
  default: standard
  enable: [depguard, errorlint]
  disable: [govet] # `make lint` runs it on all files
  settings:
    depguard:
      rules:
        # The whole table of layers is checked by test/imports_test.go.
        words:
          files: ["**/protocol/**", "!$test"]
          deny:
            - {pkg: github.com/sluicemq/sluice/remoting, desc: protocol is pure data}
            - {pkg: github.com/sluicemq/sluice/spool, desc: protocol is pure data}
            - {pkg: net$, desc: protocol is pure data}
        keep:
          files: ["**/spool/**", "!$test"]
          deny:
            - {pkg: github.com/sluicemq/sluice/remoting, desc: spool knows messages and no requests}
            - {pkg: github.com/sluicemq/sluice/client, desc: spool knows messages and no requests}
        talk:
          files: ["**/remoting/**", "**/client/**", "!$test"]
          deny:
            - {pkg: github.com/sluicemq/sluice/spool, desc: remoting knows commands and no files}
  exclusions:
    rules:
      # A test may ask for the very error that it passed in.
      - {path: "(_test\\.go$|^test/)", linters: [errorlint]}
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
