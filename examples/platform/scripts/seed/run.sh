#!/bin/sh
# Replaces a table's rows, so a rollback can run it again. A schema migration would need `forwardOnly: true`.
# NYL_INPUTS is a JSON file with the unit's values.
set -eu
read_value() { python3 -c 'import json, sys; print(json.load(open(sys.argv[1]))[sys.argv[2]])' "$NYL_INPUTS" "$1"; }
folder=$(read_value stateDir)
echo "seeding $(read_value host)"
mkdir -p "$folder"
cp scripts/seed/rows.csv "$folder/rows.csv"
printf '{"rows": %s}\n' "$(wc -l < "$folder/rows.csv")" > "$NYL_OUTPUTS"
