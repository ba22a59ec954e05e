-- $1 has the first position of each wanted range, and the first after it, in ascending order.
width_bucket({row}.seq, $1) % 2 = 1
