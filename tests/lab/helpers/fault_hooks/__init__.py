"""Code that runs inside the plugin's container during lab tests."""
