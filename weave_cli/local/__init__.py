"""This host's running daemons and their surroundings, as the commands and the other daemons reach them."""
