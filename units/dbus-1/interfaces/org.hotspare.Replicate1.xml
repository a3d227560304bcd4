<!DOCTYPE node PUBLIC "-//freedesktop//DTD D-BUS Object Introspection 1.0//EN" "http://www.freedesktop.org/standards/dbus/1.0/introspect.dtd">
<node>
  <!-- One object per volume, read-only: /org/hotspare/Replicate1/volume/VOLUME of the name org.hotspare.Replicate1.VOLUME -->
  <interface name="org.hotspare.Replicate1">
    <!-- "primary" or "replica". -->
    <property name="Role" type="s" access="read"/>
    <!-- A human-readable description of the current state. -->
    <property name="State" type="s" access="read"/>
    <!-- The epoch of the most recent write. -->
    <property name="Epoch" type="t" access="read"/>
    <!-- False while the local replica is inconsistent. -->
    <property name="Whole" type="b" access="read"/>
    <!-- For each peer replica: node, connected, up to date, out-of-sync bytes, and transfer rate in bytes per second. -->
    <property name="Copies" type="a(sbbtt)" access="read"/>
  </interface>
</node>
