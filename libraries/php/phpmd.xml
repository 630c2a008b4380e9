<?xml version="1.0"?>
<ruleset name="zhit">
    <description>Finds unused code and undefined variables.</description>
    <rule ref="rulesets/unusedcode.xml">
        <!-- PHP chooses the parameters of error handlers. -->
        <exclude name="UnusedFormalParameter"/>
    </rule>
    <rule ref="rulesets/cleancode.xml/UndefinedVariable"/>
</ruleset>
