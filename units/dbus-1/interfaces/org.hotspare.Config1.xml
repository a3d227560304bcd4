<!DOCTYPE node PUBLIC "-//freedesktop//DTD D-BUS Object Introspection 1.0//EN" "http://www.freedesktop.org/standards/dbus/1.0/introspect.dtd">
<node>
  <!-- One object on each candidate, read-only: /org/hotspare/Config1 -->
  <interface name="org.hotspare.Config1">
    <!-- The digest of the active configuration. -->
    <property name="Generation" type="s" access="read"/>
    <!-- "in-effect", "applying", "awaits-node", "deferred", "failed" or "undone". -->
    <property name="State" type="s" access="read"/>
    <!-- What the change waits for, why it has failed, or an empty string. -->
    <property name="Pending" type="s" access="read"/>
  </interface>
</node>
