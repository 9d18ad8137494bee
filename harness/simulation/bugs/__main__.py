"""`python -m harness.simulation.bugs [NAME ...]`: search for seeds that detect the planted bugs."""

from harness.simulation.bugs.bank import main

main()
