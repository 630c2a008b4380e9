<order>
  <item name="Tea" count="4" price="0.25"/>
  <item name="Crème brûlée" count="2" price="3.5"/>
</order>
