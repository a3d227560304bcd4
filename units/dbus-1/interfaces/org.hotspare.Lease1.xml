<!DOCTYPE node PUBLIC "-//freedesktop//DTD D-BUS Object Introspection 1.0//EN" "http://www.freedesktop.org/standards/dbus/1.0/introspect.dtd">
<node>
  <!-- One object per group, read-only: /org/hotspare/Lease1/group/GROUP -->
  <interface name="org.hotspare.Lease1">
    <!-- "primary", "standby", "off", "starting" or "stopping". For a lock: "holder" or "lock". -->
    <property name="Role" type="s" access="read"/>
    <!-- The node that holds the lease, or an empty string. -->
    <property name="Holder" type="s" access="read"/>
    <!-- The fencing token of the current lease term. -->
    <property name="Epoch" type="t" access="read"/>
    <!-- Whether this node can reach a majority of the voters. -->
    <property name="Quorum" type="b" access="read"/>
    <!-- A human-readable description of the current state. -->
    <property name="State" type="s" access="read"/>
  </interface>
</node>
