development: &default
  url: <%= ENV.fetch("DATABASE_URL") %>
test: *default
