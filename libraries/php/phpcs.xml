<?xml version="1.0"?>
<ruleset name="zhit">
    <rule ref="PSR12">
        <!-- The library is one file to copy, and it declares global aliases when it loads. -->
        <exclude name="PSR1.Classes.ClassDeclaration.MultipleClasses"/>
        <exclude name="PSR1.Files.SideEffects"/>
    </rule>
    <rule ref="Generic.PHP.RequireStrictTypes"/>
    <rule ref="Generic.PHP.Syntax"/>
</ruleset>
