"""`weave doctor`: runner.py runs the checks in checks/."""
