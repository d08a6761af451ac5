# Asks for a decision for each key on standard input. Takes the nodes' comma-separated addresses and a login.
require "redis"

addresses, username, password = ARGV
nodes = addresses.split(",").map { |address| %i[host port].zip(address.split(":")).to_h }
$stdout.sync = true

# Copy these lines. They connect through Sentinel, with timeouts and without retries:
login = { username: username, password: password }
sentinels = nodes.map { |node| node.merge(login) }
redis = Redis.new(url: "redis://rlserver", sentinels: sentinels, timeout: 0.2, reconnect_attempts: 0, **login)

$stdin.each_line(chomp: true) do |key|
  puts "allowed #{redis.call("RL.ALLOW", key, 10, "1d").first}"
rescue Redis::BaseError => e
  puts "error #{e.message}"
end
