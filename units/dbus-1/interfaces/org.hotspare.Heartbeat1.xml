<!DOCTYPE node PUBLIC "-//freedesktop//DTD D-BUS Object Introspection 1.0//EN" "http://www.freedesktop.org/standards/dbus/1.0/introspect.dtd">
<node>
  <!-- One object per peer, read-only: /org/hotspare/Heartbeat1/peer/NODE -->
  <interface name="org.hotspare.Heartbeat1">
    <!-- "alive", "late", "suspect", "dead" or "unknown": the best of its links. -->
    <property name="State" type="s" access="read"/>
    <!-- For each link: address, state, round-trip time in microseconds, loss in percent, and whether the peer receives our heartbeats. -->
    <property name="Links" type="a(sstub)" access="read"/>
  </interface>
</node>
