# pnpm fails an install until each install script is allowed or denied. msgpackr works without this one.
allowBuilds:
  msgpackr-extract: false
