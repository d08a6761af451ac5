package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net/netip"
	"time"
)

const (
	logVisitors = 100_000
	logPaths    = 10_000
	// logDisorder bounds how much older a line is than any line before it.
	logDisorder = time.Minute
	logTime     = "02/Jan/2006:15:04:05 -0700"
)

// writeAccessLog writes one day of requests in the combined format. The text depends only on the
// number of lines.
func writeAccessLog(ctx context.Context, to io.Writer, lines int) error {
	random := rand.New(rand.NewPCG(1, 2))
	visitor := skewed(random, logVisitorList(random), 20)
	request := skewed(random, logRequests(), 5)
	referrer := skewed(random, logReferrers(), 1)
	status := skewed(random, []int{200, 200, 200, 200, 200, 200, 304, 302, 404}, 1)
	midnight := time.Date(2026, time.March, 10, 0, 0, 0, 0, time.UTC)
	step := (24*time.Hour - logDisorder) / time.Duration(lines)

	w := bufio.NewWriterSize(to, 1<<20)
	for i := range lines {
		if err := ctx.Err(); err != nil {
			return err
		}
		v := visitor()
		at := midnight.Add(time.Duration(i)*step + time.Duration(random.Int64N(int64(logDisorder))))
		_, err := fmt.Fprintf(w, `%s - - [%s] "%s HTTP/1.1" %d %d "%s" "%s"`+"\n",
			v.address, at.Format(logTime), request(), status(), 200+random.IntN(50_000), referrer(), v.agent)
		if err != nil {
			return err
		}
	}
	return w.Flush()
}

// skewed returns a function that draws values by Zipf's law. The first is the most frequent, about
// twice as frequent as the one at the index half, which must be at least 1.
func skewed[T any](random *rand.Rand, values []T, half float64) func() T {
	zipf := rand.NewZipf(random, 1.1, half, uint64(len(values)-1))
	return func() T { return values[zipf.Uint64()] }
}

type logVisitor struct{ address, agent string }

// logVisitorList returns visitors of whom every tenth has an IPv6 address.
func logVisitorList(random *rand.Rand) []logVisitor {
	agent := skewed(random, logAgents(), 5)
	visitors := make([]logVisitor, logVisitors)
	for i := range visitors {
		var bits []byte
		if i%10 == 9 {
			bits = binary.BigEndian.AppendUint32([]byte{0x20, 0x01, 0x0d, 0xb8}, random.Uint32())
			bits = binary.BigEndian.AppendUint64(bits, random.Uint64())
		} else {
			bits = binary.BigEndian.AppendUint32(nil, random.Uint32())
			bits[0] = byte(23 + random.IntN(77)) // 23 to 99 have no private ranges
		}
		address, _ := netip.AddrFromSlice(bits) // the length is 4 or 16
		visitors[i] = logVisitor{address.String(), agent()}
	}
	return visitors
}

// logRequests returns methods with distinct paths, of which a quarter have a query.
func logRequests() []string {
	requests := []string{"GET /", "GET /static/app.js", "GET /favicon.ico", "POST /login", "GET /health"}
	formats := []string{
		"GET /products/%d",
		"GET /api/v1/orders/%d",
		"GET /categories/%d?page=2&sort=price",
		"GET /static/images/product-%d.jpg",
		"POST /api/v1/carts/%d/items",
		"GET /blog/%d/how-to-choose-a-tent",
		"GET /stores/%d/search?q=rain%%20jacket&utm_source=newsletter",
		"GET /products/%d/reviews",
	}
	for i := len(requests); i < logPaths; i++ {
		requests = append(requests, fmt.Sprintf(formats[i%len(formats)], i))
	}
	return requests
}

func logReferrers() []string {
	referrers := []string{
		"-", "https://shop.example.com/", "https://www.google.com/", "https://www.bing.com/",
		"https://duckduckgo.com/", "https://www.reddit.com/r/camping/",
	}
	for i := range 30 {
		referrers = append(referrers, fmt.Sprintf("https://shop.example.com/categories/%d?page=2", i))
	}
	return referrers
}

func logAgents() (agents []string) {
	const chrome = " AppleWebKit/537.36 (KHTML, like Gecko) Chrome/%d.0.0.0 "
	for version := 140; version > 134; version-- {
		for _, format := range []string{
			"(Windows NT 10.0; Win64; x64)" + chrome + "Safari/537.36",
			"(Linux; Android 10; K)" + chrome + "Mobile Safari/537.36",
			"(iPhone; CPU iPhone OS 18_5 like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko) " +
				"CriOS/%d.0.0.0 Mobile/15E148 Safari/604.1",
			"(Macintosh; Intel Mac OS X 10_15_7)" + chrome + "Safari/537.36",
			"(X11; Linux x86_64; rv:%[1]d.0) Gecko/20100101 Firefox/%[1]d.0",
		} {
			agents = append(agents, "Mozilla/5.0 "+fmt.Sprintf(format, version))
		}
	}
	return append(agents,
		"Mozilla/5.0 (compatible; Googlebot/2.1; +http://www.google.com/bot.html)",
		"Mozilla/5.0 (compatible; bingbot/2.0; +http://www.bing.com/bingbot.htm)",
		"curl/8.5.0", "python-requests/2.32.3", "okhttp/4.12.0", "Go-http-client/1.1")
}
