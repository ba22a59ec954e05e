# The changelog's upgrade steps that edit a program. ci/releases/released-programs applies them to the last release's programs.

s/Relay::builder(/Relay::recommended(/g
s/Runtime::builder(/Runtime::recommended(/g
s/\.detect_outages()//g
