package client

import (
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/redis/rueidis"

	"github.com/rlserver/rlserver/client/internal/uri"
	"github.com/rlserver/rlserver/internal/request/apikey"
)

var (
	// ErrClosed is returned by every call after Close.
	ErrClosed = errors.New("rlserver client: closed")

	// ErrInvalid reports an invalid argument, which the error text names. The call had no effect.
	ErrInvalid = errors.New("rlserver client: invalid")

	// ErrUnavailable reports that no server answered in time. The server may still have charged the
	// request. Allow and Check return it only with the Fail fallback, and otherwise put it in
	// Decision.Cause. All other methods return it directly.
	ErrUnavailable = errors.New("rlserver client: no server answered")

	// ErrAccess reports a wrong password, a missing permission, a mistake in the TLS settings, or an address
	// at which another kind of server answers. It is no outage, so no fallback decides. The call had no effect.
	ErrAccess = errors.New("rlserver client: access refused")

	// ErrNeedsReservation is returned by Allow and Check if a Concurrency limit applies. An error
	// that wraps it also wraps ErrInvalid.
	ErrNeedsReservation = errors.New("a concurrency limit requires Reserve or ReserveCheck")

	// ErrBlocked is returned by WaitCheck if a policy blocks the request, and does not expire.
	ErrBlocked = errors.New("rlserver client: blocked by a policy")

	// ErrConflict is returned by ReplacePolicy and SetRecord if the stored policy or record does not
	// have the expected version.
	ErrConflict = errors.New("rlserver client: the policy or record has another version")
)

// notRESP begins the error of rueidis for a reply in another protocol, such as HTTP.
const notRESP = "received unknown message type"

// unavailable returns an error that wraps both ErrUnavailable and cause. If cause shows that the server has
// refused the connection, the error wraps ErrAccess instead.
func unavailable(cause error) error {
	if errors.Is(cause, ErrUnavailable) || errors.Is(cause, ErrAccess) {
		return cause
	}
	reply, replied := rueidis.IsRedisErr(cause)
	refusedLogin := replied && !errors.Is(classifyError(reply), ErrUnavailable)
	alert, ok := errors.AsType[*net.OpError](cause)
	refusedCertificate := ok && alert.Op == "remote error" // TLS 1.3 reports it after the handshake
	if refusedLogin || refusedCertificate || strings.HasPrefix(cause.Error(), notRESP) {
		return fmt.Errorf("%w: %w", ErrAccess, cause)
	}
	return fmt.Errorf("%w: %w", ErrUnavailable, cause)
}

// classifyError converts an error reply. The result wraps ErrAccess for a refusal, ErrUnavailable for
// the server's problems, and ErrInvalid for all other replies.
func classifyError(reply *rueidis.RedisError) error {
	text := reply.Error() // rueidis strips the "ERR " prefix
	code, _, _ := strings.Cut(text, " ")
	switch code {
	case "NOAUTH", "NOPERM", "WRONGPASS":
		return fmt.Errorf("%w: %s", ErrAccess, text)
	case "TRYAGAIN", "CLUSTERDOWN", "LOADING", "MOVED":
		return fmt.Errorf("%w: %s", ErrUnavailable, text)
	case "URI":
		return fmt.Errorf("%w: %w: %s", ErrInvalid, uri.ErrAmbiguous, text)
	case "URI:":
		return fmt.Errorf("%w: %w: %s", ErrInvalid, uri.ErrLongQuery, text)
	case "APIKEY":
		return fmt.Errorf("%w: %w: %s", ErrInvalid, apikey.ErrRefused, text)
	}
	// These errors have no error code, so the client recognizes them by their first words. The server
	// must not change those words. Later words may be a value that the caller sent.
	for _, prefix := range []string{"outcome unknown", "no room", "max number of clients", "internal error"} {
		if strings.HasPrefix(text, prefix) {
			return fmt.Errorf("%w: %s", ErrUnavailable, text)
		}
	}
	if strings.HasPrefix(text, "ID is required with concurrency") {
		return fmt.Errorf("%w: %w: %s", ErrInvalid, ErrNeedsReservation, text)
	}
	if _, err := fmt.Sscanf(text, "IFVERSION is %d, but", new(uint64)); err == nil {
		return fmt.Errorf("%w: %w: %s", ErrConflict, ErrInvalid, text)
	}
	return fmt.Errorf("%w: %s", ErrInvalid, text)
}
