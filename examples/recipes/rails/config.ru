# A Rails application that is rate limited by rlserver's policies. In your own application, put the
# class in app/middleware and the config.middleware line in config/application.rb.
require "action_controller/railtie"
require "redis"

class Limiter
  def initialize(app) = @app = app

  def call(env)
    request = ActionDispatch::Request.new(env)
    # If a client's record has the key, its name replaces the address. rlserver refuses a key of over
    # 4,096 bytes, but would close the connection after a much longer one.
    key = request.get_header("HTTP_X_API_KEY").to_s.byteslice(0, 4097)
    query = request.query_string.b[0, 8193] # likewise, one byte more than a policy reads
    uri = "#{request.request_method} #{request.path.b}?#{query}"
    allowed, _limit, remaining, wait_ms = decide(request.remote_ip, uri, key)
    return [400, {}, []] if allowed == :refused
    if allowed == 0
      seconds = [1, (wait_ms / 1000.0).ceil].max
      return [429, { "Content-Type" => "application/json", "Retry-After" => seconds.to_s }, ['{"title":"Too many requests"}']]
    end
    status, headers, body = @app.call(env)
    headers["X-RateLimit-Remaining"] = remaining.to_s if remaining
    [status, headers, body]
  end

  private

  # Returns the reply of RL.CHECK, :refused if the URI or the key is ambiguous or too long, or nil after
  # another error or the timeout. Each thread has its own connection.
  def decide(client, uri, key)
    host, port = ENV.fetch("RLSERVER", "127.0.0.1:7379").split(":")
    timeout = Float(ENV.fetch("LIMITER_TIMEOUT_MS", 200)) / 1000
    redis = Thread.current[:limiter] ||= Redis.new(host: host, port: port.to_i, timeout: timeout, reconnect_attempts: 0)
    redis.call("RL.CHECK", client, "URI", uri, "APIKEY", key)
  rescue Redis::BaseError => e
    :refused if e.message.match?(/URI|APIKEY/) # otherwise rlserver is unavailable, so allow the request
  end
end

class ItemsController < ActionController::API
  def index = render(json: %w[a b])
end

class Application < Rails::Application
  config.eager_load = false
  config.secret_key_base = "only for this example"
  config.logger = Logger.new($stderr, level: :error)
  config.hosts.clear
  # Run after the middleware that determines the client address and applies a form's method
  # override.
  config.middleware.insert_after ActionDispatch::RemoteIp, Limiter
  # Without format: false, Rails would route /items.json here, bypassing the policy for /items.
  routes.append { get "/items", to: "items#index", format: false }
end
Application.initialize!
run Application
