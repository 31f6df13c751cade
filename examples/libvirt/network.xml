<network>
  <name>kit0</name>
  <forward mode="nat"/>
  <ip address="10.80.0.1" prefix="24"/>
</network>
