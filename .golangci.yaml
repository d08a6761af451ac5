# "make lint" uses this configuration for every module. Each exclusion and each
# nolint directive must give its reason.
version: "2"

run:
  relative-path-mode: cfg
  build-tags: [faultinject, repeat]

formatters:
  enable: [gofumpt, gci]
  settings:
    gci:
      sections: [standard, default, prefix(github.com/rlserver/rlserver)]

linters:
  default: none
  enable:
    - errcheck
    - errorlint
    - exhaustive
    - forbidigo
    - gochecknoglobals
    - gochecknoinits
    - govet
    - ineffassign
    - misspell
    - nolintlint
    - revive
    - staticcheck
    - thelper
    - unparam
    - unused
    - usetesting

  settings:
    errcheck:
      exclude-functions:
        # The caller cannot handle an error from closing a connection.
        - (net.Conn).Close
        - (net.Listener).Close

    exhaustive:
      default-signifies-exhaustive: true

    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.(Now|Since|Until)$
          msg: time is an argument; node provides the clock
        - pattern: ^time\.Sleep$
          msg: wait for a condition, a timer with a context, or testing/synctest
        - pattern: ^fmt\.Print(f|ln)?$
          msg: only commands have a standard output; take an io.Writer
        - pattern: ^log\.
          pkg: ^log$
          msg: use a log/slog logger that the caller passes in
        - pattern: ^rand\.
          pkg: ^math/rand$
          msg: use math/rand/v2

    govet:
      enable-all: true
      disable:
        - fieldalignment # fields are ordered for the reader; hot structs have size tests
        - shadow # shadowing err is idiomatic

    nolintlint:
      require-explanation: true
      require-specific: true

    revive:
      rules:
        - name: blank-imports
        - name: context-as-argument
        - name: context-keys-type
        - name: deep-exit
        - name: dot-imports
        - name: error-naming
        - name: error-return
        - name: errorf
        - name: exported
          arguments: [checkPrivateReceivers, sayRepetitiveInsteadOfStutters]
        - name: file-length-limit
          arguments: [{ max: 800 }]
        - name: increment-decrement
        - name: indent-error-flow
        - name: package-comments
        - name: range
        - name: redefines-builtin-id
        - name: superfluous-else
        - name: time-naming
        - name: unexported-return
        - name: unreachable-code
        - name: var-declaration

    staticcheck:
      # All checks except those for doc comments, which revive covers.
      checks: [all, -ST1000, -ST1020, -ST1021, -ST1022]

  exclusions:
    generated: strict
    warn-unused: false
    rules:
      # Programs and tests may read the clock and print, but must not sleep.
      - path: ^(cmd/rlserver|scripts)/|_test\.go$
        linters: [forbidigo]
        text: time\.(Now|Since|Until)|fmt\.Print
      # The node's clock, socket deadlines and the validity of certificates need the real time.
      - path: ^node/(platform|clock_other|config/(config|bus_credentials))\.go$
        linters: [forbidigo]
        text: time\.(Now|Since)
      # A program has no place to report a failed print.
      - path: ^(cmd/rlserver|node/config|scripts)/
        linters: [errcheck]
        source: fmt\.Fprint
      # Go has no constant arrays or structs, so read-only tables may be global
      # variables. Functions return slices and maps instead.
      - linters: [gochecknoglobals]
        source: ^var [a-z]\w* = (\[[^\]]+\]\w+\{|&?[a-z]\w*\{|make[A-Z]\w*\(\)$)
      # The helpers of tests measure time and close connections as tests do.
      - path: ^(tests|internal/testing/servertest)/
        linters: [forbidigo]
        text: time\.(Now|Since|Until)|fmt\.Print
      - path: ^(tests|internal/testing/servertest)/
        linters: [errcheck]
        source: \.Close\(\)|fmt\.Fprint
      # Tests need no doc comments, may define global flags, and have fakes that
      # ignore arguments.
      - path: _test\.go$
        linters: [gochecknoglobals, revive, unparam]
        text: is a global variable|should have comment|always receives|is unused|deep-exit
      # A subtest body that is passed to another function is not a helper.
      - path: _test\.go$
        linters: [thelper]
        source: \bfunc\(\w+ \*testing\.
      - path: _test\.go$
        linters: [errcheck]
        source: \.Close\(\)

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
  uniq-by-line: false
