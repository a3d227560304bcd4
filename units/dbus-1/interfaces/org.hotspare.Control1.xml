<!DOCTYPE node PUBLIC "-//freedesktop//DTD D-BUS Object Introspection 1.0//EN" "http://www.freedesktop.org/standards/dbus/1.0/introspect.dtd">
<node>
  <!-- /org/hotspare/Control1. Each method returns when the hotspare command of the same name has finished. -->
  <interface name="org.hotspare.Control1">
    <!-- Moves a group to a node, or to the default successor if `to` is empty. Action: org.hotspare.switchover. -->
    <method name="Switchover">
      <arg name="group" type="s" direction="in"/>
      <arg name="to" type="s" direction="in"/>
      <arg name="message" type="s" direction="out"/>
    </method>
    <!-- Pauses automatic failover. Action: org.hotspare.pause. -->
    <method name="Pause">
      <arg name="message" type="s" direction="out"/>
    </method>
    <!-- Resumes automatic failover. Action: org.hotspare.pause. -->
    <method name="Resume">
      <arg name="message" type="s" direction="out"/>
    </method>
    <!-- Puts this node into maintenance. Action: org.hotspare.out. -->
    <method name="Out">
      <arg name="message" type="s" direction="out"/>
    </method>
    <!-- Returns this node from maintenance. Action: org.hotspare.out. -->
    <method name="Back">
      <arg name="message" type="s" direction="out"/>
    </method>
  </interface>
</node>
