<xsl:stylesheet version="1.0" xmlns:xsl="http://www.w3.org/1999/XSL/Transform">
  <xsl:output method="text" encoding="UTF-8"/>
  <xsl:template match="/">
    <xsl:for-each select="order/item">
      <xsl:value-of select="concat(@count, ' x ', @name, ': ', format-number(@count * @price, '0.00'), '&#10;')"/>
    </xsl:for-each>
  </xsl:template>
</xsl:stylesheet>
