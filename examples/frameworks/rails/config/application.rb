# The least that Rails needs. DATABASE_URL is a postgres:// or mysql2:// URL.
require "rails"
require "active_record/railtie"

module Shop
  class Application < Rails::Application
    config.load_defaults 6.1
    config.root = File.expand_path("..", __dir__)
    config.eager_load = false
  end
end
