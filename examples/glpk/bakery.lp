\ How many trays of bread and cake bring the most profit? Page.cs changes the limit of the first row.
Maximize
 profit: 30 bread + 50 cake
Subject To
 oven: 1 bread + 2 cake <= 14
 flour: 3 bread + 2 cake <= 18
End
