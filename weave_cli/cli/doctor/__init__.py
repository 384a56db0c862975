"""`weave doctor`: examination.py runs the checks in checks/."""
