# Asks for a decision 20 times a second. Takes the nodes' comma-separated addresses and a login.
require "redis"

addresses, username, password = ARGV
nodes = addresses.split(",").map { |address| %i[host port].zip(address.split(":")).to_h }
$stdout.sync = true

# Copy these lines. They connect through Sentinel, with timeouts and without retries:
login = { username: username, password: password }
sentinels = nodes.map { |node| node.merge(login) }
redis = Redis.new(url: "redis://rlserver", sentinels: sentinels, timeout: 0.2, reconnect_attempts: 0, **login)

loop do
  begin
    puts "allowed #{redis.call("RL.ALLOW", username, 1000, "1s").first}"
  rescue Redis::BaseError => e
    puts "error #{e.message}"
  end
  sleep 0.05
end
