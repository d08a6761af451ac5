package admin

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"html"
	"io"
	"math"
	"net/http"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"strconv"
	"strings"
	"time"

	"github.com/google/pprof/profile"
)

// This file serves the routes of net/http/pprof. Importing that package would also
// publish them on http.DefaultServeMux, without a password, in every program that embeds
// the server. There is no cmdline route, because the command line may contain a password.

const (
	profilesPath = "/debug/pprof/"
	maxSeconds   = 60 // maximum duration of a profile
)

// serveProfiles serves all paths below profilesPath.
func serveProfiles(w http.ResponseWriter, r *http.Request) {
	// A missing or malformed "seconds" parameter gives 0, which selects the profile's default.
	seconds, _ := strconv.ParseFloat(r.FormValue("seconds"), 64)
	if seconds > maxSeconds || math.IsNaN(seconds) {
		writeText(w, http.StatusBadRequest, "seconds must be at most "+strconv.Itoa(maxSeconds))
		return
	}
	duration := time.Duration(max(seconds, 0) * float64(time.Second))
	wait := func(d time.Duration) {
		ctx, cancel := context.WithTimeout(r.Context(), d)
		defer cancel()
		<-ctx.Done()
	}

	name := strings.TrimPrefix(r.URL.Path, profilesPath)
	named := pprof.Lookup(name)
	// A missing or malformed "debug" parameter gives 0, which selects the binary profile format.
	debug, _ := strconv.Atoi(r.FormValue("debug"))
	var err error
	switch {
	case name == "":
		listProfiles(w)
	case name == "symbol":
		writeText(w, http.StatusOK, symbols(r.URL.RawQuery))
	case name == "profile":
		if err = pprof.StartCPUProfile(download(w, name)); err == nil {
			wait(cmp.Or(duration, 30*time.Second))
			pprof.StopCPUProfile()
		}
	case name == "trace":
		if err = trace.Start(download(w, name)); err == nil {
			wait(cmp.Or(duration, time.Second))
			trace.Stop()
		}
	case named == nil:
		writeText(w, http.StatusNotFound, "there is no such profile; "+profilesPath+" lists them")
	case duration > 0 && debug != 0:
		writeText(w, http.StatusBadRequest, "use either seconds or debug")
	case duration > 0:
		err = writeDelta(download(w, name+"-delta"), named, func() { wait(duration) })
	default:
		if gc, _ := strconv.Atoi(r.FormValue("gc")); gc > 0 && name == "heap" {
			runtime.GC()
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		if debug == 0 {
			download(w, name)
		}
		_ = named.WriteTo(w, debug) // fails only if the client has disconnected
	}
	if err != nil {
		w.Header().Del("Content-Disposition")
		w.Header().Set("X-Go-Pprof", "1") // makes go tool pprof show the error text
		writeText(w, http.StatusInternalServerError, err.Error())
	}
}

// download marks the response as a binary file, and returns w.
func download(w http.ResponseWriter, filename string) io.Writer {
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", fmt.Sprintf("attachment; filename=%q", filename))
	return w
}

func listProfiles(w http.ResponseWriter) {
	page := `<!doctype html><title>Profiles</title><h1>Profiles</h1><ul>
<li><a href="profile">profile</a> (CPU, 30 seconds)
<li><a href="trace">trace</a> (1 second)
<li><a href="goroutine?debug=2">all stacks</a>
`
	for _, p := range pprof.Profiles() {
		page += fmt.Sprintf("<li><a href=\"%[1]s?debug=1\">%[1]s</a> (%d)\n", html.EscapeString(p.Name()), p.Count())
	}
	writeBody(w, http.StatusOK, "text/html; charset=utf-8", []byte(page+"</ul>\n"))
}

// symbols returns the function names of addresses that are separated by "+".
func symbols(addresses string) string {
	text := "num_symbols: 1" // any positive number tells go tool pprof that symbols are available
	for address := range strings.SplitSeq(addresses, "+") {
		pc, _ := strconv.ParseUint(address, 0, 64) // a syntax error gives 0, which matches no function
		if f := runtime.FuncForPC(uintptr(pc)); f != nil {
			text += fmt.Sprintf("\n%#x %s", pc, f.Name())
		}
	}
	return text
}

// writeDelta reads the profile p before and after calling wait, and writes the difference to w.
func writeDelta(w io.Writer, p *pprof.Profile, wait func()) error {
	before, err := readProfile(p)
	if err != nil {
		return err
	}
	wait()
	after, err := readProfile(p)
	if err != nil {
		return err
	}
	before.Scale(-1)
	delta, err := profile.Merge([]*profile.Profile{before, after})
	if err != nil {
		return err
	}
	delta.DurationNanos = after.TimeNanos - before.TimeNanos
	return delta.Write(w)
}

func readProfile(p *pprof.Profile) (*profile.Profile, error) {
	var encoded bytes.Buffer
	if err := p.WriteTo(&encoded, 0); err != nil {
		return nil, err
	}
	return profile.Parse(&encoded)
}
